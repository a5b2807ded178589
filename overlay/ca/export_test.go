package ca

import "github.com/zorilla-grid/zorilla/overlay/wire"

// Session returns the session that the authority signs for.
func (a *Authority) Session() wire.SessionID { return a.session }

// Pin returns the pin of the CA that the identity trusts.
func (id *Identity) Pin() Pin { return pinOf(id.ca) }

// VerifyCard is [Verifier.Verify] without the cache. It returns the reason for a refusal.
func (id *Identity) VerifyCard(c *wire.Card, signed []byte) error {
	key, _, err := id.verifyProof(c)
	if err != nil {
		return err
	}
	return verifySigned(key, c, signed)
}
