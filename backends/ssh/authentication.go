package ssh

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// manyKeys is the number of offered keys after which a strict server disconnects (MaxAuthTries of
// sshd_config(5)). The server also counts the initial request without a key.
const manyKeys = 5

// An authentication offers each key once, one by one, and then lets the user answer the server's prompts.
type authentication struct {
	ctx   context.Context // derived from call; also ends when the server disconnects
	call  context.Context // the caller's context, for unlocking keys, which is useful even after a disconnect
	ring  *keyring
	end   endpoint
	clock *alarm

	at      int      // index of the next key
	tried   []string // the outcome for each key
	allowed []string // methods that the server would accept
	partial bool     // the server accepted a key and requires another method
	signed  *key     // the key that signed last; nil if none has
	factors
}

func (r *keyring) authentication(ctx context.Context, e endpoint, clock *alarm) *authentication {
	return &authentication{ctx: ctx, call: ctx, ring: r, end: e, clock: clock}
}

// next picks what to try next; the SSH library calls it.
func (t *authentication) next(c *gossh.ClientAuthContext) (gossh.AuthMethod, error) {
	t.allowed = c.AllowedMethods
	t.partial = len(c.PartialSuccessMethods) > 0
	if t.stopped != nil {
		return nil, t.stopped
	}
	if slices.Contains(c.AllowedMethods, "publickey") {
		if method := t.nextKey(); method != nil {
			return method, nil
		}
	}
	return t.factor(c)
}

// nextKey offers the next key; nil when all have been.
func (t *authentication) nextKey() gossh.AuthMethod {
	keys, _ := t.ring.list()
	for t.at < len(keys) {
		k := keys[t.at]
		t.at++
		pub := k.public()
		if pub == nil {
			signer, err := k.unlock(t.call, t.ring, t.clock)
			if err != nil {
				t.tried = append(t.tried, err.Error())
				continue
			}
			pub = signer.PublicKey()
		}
		t.tried = append(t.tried, fmt.Sprintf("%s (%s %s)", k.name, pub.Type(), gossh.FingerprintSHA256(pub)))
		return gossh.PublicKeys(&offer{t, k, pub, len(t.tried) - 1})
	}
	return nil
}

// An offer is a key that is being offered to a server. It signs only after the server has accepted the
// key, so the user is prompted only for the passphrase of a useful key.
type offer struct {
	t   *authentication
	k   *key
	pub gossh.PublicKey
	at  int // index in t.tried
}

func (o *offer) PublicKey() gossh.PublicKey { return o.pub }

func (o *offer) Sign(rand io.Reader, data []byte) (*gossh.Signature, error) {
	return o.SignWithAlgorithm(rand, data, "")
}

func (o *offer) SignWithAlgorithm(rand io.Reader, data []byte, algorithm string) (*gossh.Signature, error) {
	sig, err := o.k.signWith(o.t.call, o.t.ring, o.t.clock, rand, data, algorithm)
	if err != nil {
		o.t.tried[o.at] += ": taken by the server, but it does not sign: " + err.Error()
		return nil, err
	}
	o.t.tried[o.at] += ": taken by the server, but its signature was refused"
	o.t.signed = o.k
	return sig, nil
}

// failure returns the error that explains why authentication failed.
func (t *authentication) failure(ctx context.Context, timedOut bool, err error) error {
	at := "authenticate as " + t.end.user + " at " + t.end.addr()
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", at, context.Cause(ctx))
	}
	if t.stopped != nil {
		return fmt.Errorf("%s: %w", at, t.stopped)
	}
	text := err.Error()
	switch { // never Transient after the user has typed, because a retry would prompt again
	case t.typed > 0 && strings.Contains(text, "unexpected message type 60"): // SSH_MSG_USERAUTH_PASSWD_CHANGEREQ
		return fmt.Errorf("%s: %w", at, expiry())
	case t.answered && timedOut:
		return problem(gat.Denied, "was the login confirmed on the telephone?", fmt.Errorf("%s: the server says neither yes nor no: %w", at, errTimeout))
	case t.typed > 0:
		refusal := fmt.Errorf("%s: permission denied: %s not accepted", at, counted(t.typed, "answer was", "answers were"))
		if !strings.Contains(text, "unable to authenticate") {
			refusal = fmt.Errorf("%w: the server ends the login: %s", refusal, disconnectReason(text))
		}
		return problem(gat.Denied, hintWrong, refusal)
	case t.answered && broken(err):
		return problem(gat.Denied, "", fmt.Errorf("%s: the server took the answer and closed the connection: %w", at, err))
	case timedOut:
		return problem(gat.Transient, "the server may be overloaded or its directory of users slow", fmt.Errorf("%s: %w", at, errTimeout))
	}
	tried := t.offered()
	const tooMany = "the server may allow fewer keys than were offered: name the right one, in the URL as ?identity=/path or in ~/.ssh/config by IdentityFile and IdentitiesOnly yes"
	key := "is " + t.end.user + " the right user name there, and is one of these keys in its ~/.ssh/authorized_keys?"
	switch {
	case strings.Contains(text, "ssh: disconnect"):
		return problem(gat.Denied, tooMany, fmt.Errorf("%s: %s: %w", at, tried, err))
	case broken(err) && len(t.tried) >= manyKeys && t.signed == nil:
		return problem(gat.Denied, tooMany, fmt.Errorf("%s: the connection was closed after %d keys: %s: %w", at, len(t.tried), tried, err))
	case broken(err) || !strings.Contains(text, "unable to authenticate") && len(t.allowed) == 0:
		return problem(gat.Transient, "the server may refuse this user or be overloaded", fmt.Errorf("%s: the connection was closed: %s: %w", at, tried, err))
	case t.partial:
		return problem(gat.Denied, "openssh:// may know how: it uses the system's ssh",
			fmt.Errorf("%s: the server took a key and wants also: %s", at, strings.Join(t.allowed, ", ")))
	case len(t.tried) == 0 && !slices.Contains(t.allowed, "publickey") && len(t.allowed) > 0:
		return problem(gat.Denied, "openssh:// may know how: it uses the system's ssh",
			fmt.Errorf("%s: the server takes no keys, only: %s", at, strings.Join(t.allowed, ", ")))
	case len(t.tried) == 0:
		key = "make a key with ssh-keygen, and have it added to ~/.ssh/authorized_keys there"
	}
	return problem(gat.Denied, key, fmt.Errorf("%s: permission denied: %s", at, tried))
}

// farewell matches the SSH library's error text for a server's disconnect message (RFC 4253, section
// 11.1).
var farewell = lazyregexp.New(`ssh: disconnect, reason \d+: "?(.*?)"?$`)

// disconnectReason extracts the server's disconnect message from the library's error text.
func disconnectReason(text string) string {
	if m := farewell.FindStringSubmatch(text); m != nil {
		text = m[1]
	}
	return printable(text)
}

// offered describes which keys were tried and which could not be used.
func (t *authentication) offered() string {
	_, notes := t.ring.list()
	tried := "no key was found (the agent, ~/.ssh/id_rsa, id_ecdsa, id_ed25519)"
	if !t.ring.config.UsualIdentities {
		tried = "no key was found of those in the ssh configuration"
	}
	if t.ring.identity != "" {
		tried = "the key " + t.ring.identity + " could not be used"
	}
	if len(t.tried) > 0 {
		tried = "tried " + strings.Join(t.tried, ", ")
	}
	if len(notes) > 0 {
		tried += "; " + strings.Join(notes, "; ")
	}
	return tried
}

// how briefly describes how the login was authenticated.
func (t *authentication) how(h *hop, k *verifier) string {
	var parts []string
	switch {
	case t.signed == nil:
	case t.signed.path == "": // a certificate or an agent's key; its name shows which
		parts = append(parts, t.signed.name)
	default:
		parts = append(parts, "key "+t.signed.name)
	}
	if t.answered {
		parts = append(parts, "password or code")
	}
	if len(parts) == 0 {
		parts = append(parts, "nothing asked")
	}
	text := strings.Join(parts, " and ") + ", by " + h.config.Source
	if k.note != "" {
		text += "; " + k.note
	}
	return text
}

func counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
