package ssh

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	maxTries = 3        // passphrase attempts for one key
	maxKey   = 64 << 10 // maximum bytes in a key file
)

// A key is one key or certificate to offer. Its private part is unlocked when a server accepts it.
// Encrypted keys are shared by the logins of a session.
type key struct {
	name    string // the key's origin, for messages
	path    string // path of the key file, without .pub
	agent   string // the socket of the agent that holds it, or empty
	private *key   // for a certificate, the key that holds its private part

	promptMu mutex // held by the login that asks for the passphrase

	mu        sync.Mutex
	pub       gossh.PublicKey // nil until unlocked, for an encrypted file without .pub
	signer    gossh.Signer    // nil while locked
	pem       []byte          // contents of the encrypted file
	unlockErr error           // why the key could not be unlocked
	failedAt  time.Time       // time at which unlockErr was set
}

// public returns the public key, or nil if it is not known until the key is unlocked.
func (k *key) public() gossh.PublicKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pub
}

// is reports whether pub is the public key or certificate of k.
func (k *key) is(pub gossh.PublicKey) bool {
	own := k.public()
	return own != nil && pub != nil && bytes.Equal(own.Marshal(), pub.Marshal())
}

// signWith signs data for one authentication. The user may be prompted for the passphrase, or by the agent
// for a confirmation.
func (k *key) signWith(ctx context.Context, r *keyring, clock *stepTimer, rand io.Reader, data []byte, algorithm string) (*gossh.Signature, error) {
	if k.private != nil {
		return k.private.signWith(ctx, r, clock, rand, data, algorithm)
	}
	if k.agent != "" {
		defer clock.pause()()
		return k.agentSign(ctx, data, algorithm)
	}
	signer, err := k.unlock(ctx, r, clock)
	if err != nil {
		return nil, err
	}
	if as, ok := signer.(gossh.AlgorithmSigner); ok {
		return as.SignWithAlgorithm(rand, data, algorithm)
	}
	return signer.Sign(rand, data)
}

// readKey reads a key file. Of an encrypted file it reads only the public key. A file that is itself a
// public key selects a key that an agent holds.
func (s *Shared) readKey(path, name string) (*key, error) {
	data, err := readFile(path, maxKey)
	if err != nil {
		return nil, fmt.Errorf("read key: %w", err)
	}

	k := &key{name: name, path: path}
	signer, err := gossh.ParsePrivateKey(data)
	if err == nil {
		k.pub = signer.PublicKey()
		k.signer = signer
		return k, nil
	}
	if missing, ok := errors.AsType[*gossh.PassphraseMissingError](err); ok {
		return s.lockedKey(path, name, data, missing.PublicKey), nil
	}

	k.pub = parsePublic(data)
	if k.pub == nil {
		// For a hardware key, only the public half is usable here.
		k.pub = readPublic(path + ".pub")
	}
	if k.pub == nil {
		return nil, fmt.Errorf("parse key %s: %w", name, err)
	}
	return k, nil
}

// lockedKey returns the key of an encrypted file.
func (s *Shared) lockedKey(path, name string, data []byte, pub gossh.PublicKey) *key {
	k := s.locked(path, data, func() *key {
		return &key{name: name, path: path, pem: data, pub: pub, promptMu: newMutex()}
	})
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pub == nil {
		k.pub = readPublic(path + ".pub")
	}
	return k
}

// readPublic reads a public key file. It returns nil if the file is missing or invalid.
func readPublic(path string) gossh.PublicKey {
	text, err := readFile(path, maxKey)
	if err != nil {
		return nil
	}
	return parsePublic(text)
}

func parsePublic(text []byte) gossh.PublicKey {
	pub, _, _, _, err := gossh.ParseAuthorizedKey(text)
	if err != nil {
		return nil
	}
	return pub
}

// canSign reports whether the key can sign, as far as is known.
func (k *key) canSign() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.private != nil || k.agent != "" || k.signer != nil || k.promptMu != nil
}

// inHardware reports whether the private key is stored on a hardware security key (FIDO).
func (k *key) inHardware() bool {
	pub := k.public()
	return pub != nil && strings.HasPrefix(pub.Type(), "sk-")
}

// missingError returns the error for a key whose private part is not available.
func (k *key) missingError() error {
	if k.inHardware() {
		return fmt.Errorf("the key %s is stored on a hardware security key and is not in ssh-agent", k.name)
	}
	return fmt.Errorf("the private key for %s is neither in a file nor in ssh-agent", k.name)
}

// unlock returns a signer for the key, and prompts for the passphrase if the key is locked. All logins
// that share the key share one prompt, whatever its outcome. A failure is cached for refusalCacheTime.
func (k *key) unlock(ctx context.Context, r *keyring, clock *stepTimer) (gossh.Signer, error) {
	ready := func() (gossh.Signer, error, bool) {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.unlockErr != nil && time.Since(k.failedAt) < refusalCacheTime {
			return nil, k.unlockErr, true
		}
		return k.signer, nil, k.signer != nil
	}
	if signer, err, ok := ready(); ok {
		return signer, err
	}

	locked := func(err error) error { return fmt.Errorf("cannot unlock the key %s: %w", k.name, err) }
	if k.promptMu == nil {
		return nil, k.missingError()
	}
	if r.ask == nil {
		return nil, locked(errors.New("cannot prompt for its passphrase"))
	}

	if err := k.promptMu.lock(ctx, clock, r.pause); err != nil {
		return nil, fmt.Errorf("wait for the passphrase of %s: %w", k.name, err)
	}
	defer k.promptMu.unlock()
	if signer, err, ok := ready(); ok { // another login has prompted in the meantime
		return signer, err
	}
	defer clock.pause()()

	signer, err := k.open(ctx, r)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil && k.pub != nil && !bytes.Equal(k.pub.Marshal(), signer.PublicKey().Marshal()) {
		err = fmt.Errorf("%s.pub does not match the private key", k.name)
	}
	if err != nil {
		err = locked(err)
		again, ok := errors.AsType[*gat.Error](err)
		transient := ok && again.Class == gat.Transient
		if ctx.Err() == nil && !transient {
			k.unlockErr = err
			k.failedAt = time.Now()
		} // a cancelled or transient failure is not cached, so the next login may prompt again
		return nil, err
	}

	k.pub = signer.PublicKey()
	k.signer = signer
	k.pem = nil
	k.unlockErr = nil
	return signer, nil
}

// open prompts for the passphrase, at most maxTries times, and decrypts the key.
func (k *key) open(ctx context.Context, r *keyring) (gossh.Signer, error) {
	question := "passphrase of " + k.name + ":"
	for range maxTries {
		answer, err := r.ask(ctx, r.site, question, true)
		if err != nil {
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			return nil, fmt.Errorf("prompt for its passphrase: %w", promptCause(err))
		}
		raw, err := gossh.ParseRawPrivateKeyWithPassphrase(k.pem, []byte(answer))
		if errors.Is(err, x509.IncorrectPasswordError) || (err != nil && isLegacyPEM(k.pem)) {
			question = "wrong, try again: passphrase of " + k.name + ":"
			continue
		}
		if err != nil {
			return nil, err
		}
		return newSigner(raw)
	}
	return nil, fmt.Errorf("the passphrase was wrong %d times", maxTries)
}

// promptCause returns the cause of a failed prompt without its [gat.Error] wrapper. A Transient error is
// returned unchanged, because the prompt may be retried.
func promptCause(err error) error {
	if e, ok := errors.AsType[*gat.Error](err); ok && e.Class != gat.Transient {
		return e.Err
	}
	return err
}

// isLegacyPEM reports whether an encrypted key has the old format (RFC 1421), which cannot verify the
// passphrase. One wrong passphrase in a few hundred decrypts to garbage and is not detected as wrong.
func isLegacyPEM(key []byte) bool {
	block, _ := pem.Decode(key)
	return block != nil && block.Headers["DEK-Info"] != ""
}

func newSigner(raw any) (gossh.Signer, error) {
	if s, ok := raw.(crypto.Signer); ok {
		return gossh.NewSignerFromSigner(s)
	}
	return gossh.NewSignerFromKey(raw)
}
