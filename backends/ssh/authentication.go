package ssh

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// manyKeys is the number of offered keys after which a strict server disconnects (MaxAuthTries of
// sshd_config(5)). The server also counts the initial request without a key.
const manyKeys = 5

// An authentication offers each key once, one by one, and then lets the user answer the server's prompts.
type authentication struct {
	ctx    context.Context // derived from call; also ends when the server disconnects
	call   context.Context // the caller's context, for unlocking keys, which is useful even after a disconnect
	ring   *keyring
	server endpoint
	clock  *stepTimer

	keyIndex    int      // index of the next key
	tried       []string // the outcome for each key
	skipped     []string // why the configuration rules out certain keys
	allowed     []string // methods that the server would accept
	partial     bool     // the server accepted one authentication method and requires another
	signed      *key     // the key that signed last; nil if none has
	stillLocked *key     // the last encrypted key that could not be unlocked; nil if there is none
	expired     *key     // the last offered certificate that has expired; nil if there is none
	factors
}

func (ke *keyring) authentication(ctx context.Context, e endpoint, clock *stepTimer) *authentication {
	return &authentication{ctx: ctx, call: ctx, ring: ke, server: e, clock: clock}
}

// next returns the next authentication method to try. The SSH library calls it.
func (a *authentication) next(c *gossh.ClientAuthContext) (gossh.AuthMethod, error) {
	a.allowed = c.AllowedMethods
	a.partial = len(c.PartialSuccessMethods) > 0
	if a.stopped != nil {
		return nil, a.stopped
	}
	a.advance(len(c.PartialSuccessMethods))

	for _, name := range methods(a.ring.config) {
		var method gossh.AuthMethod
		switch {
		case !slices.Contains(c.AllowedMethods, name): // the server does not accept it now
		case name == "publickey":
			method = a.nextKey()
		default:
			method = a.factor(name)
		}
		if method != nil {
			return method, nil
		}
	}
	return nil, nil
}

// excluded returns the supported methods that the server would accept, but that the configuration does not allow.
func (a *authentication) excluded() []string {
	return slices.DeleteFunc(strings.Split(defaultMethods, ","), func(name string) bool {
		return !slices.Contains(a.allowed, name) || slices.Contains(methods(a.ring.config), name)
	})
}

// nextKey returns a method that offers the next key, or nil if all keys have been offered.
func (a *authentication) nextKey() gossh.AuthMethod {
	keys, _ := a.ring.list()
	for a.keyIndex < len(keys) {
		k := keys[a.keyIndex]
		a.keyIndex++
		pub := k.public()
		if pub == nil {
			signer, err := k.unlock(a.call, a.ring, a.clock)
			if err != nil {
				a.tried = append(a.tried, err.Error())
				a.stillLocked = k
				continue
			}
			pub = signer.PublicKey()
		}

		algorithms := signatureAlgorithms(a.ring.config, "pubkeyacceptedalgorithms", pub)
		if len(algorithms) == 0 {
			a.skipped = append(a.skipped, k.name+" is excluded by PubkeyAcceptedAlgorithms in the ssh configuration")
			continue
		}
		if err := checkRSASize(a.ring.config, pub); err != nil {
			a.skipped = append(a.skipped, k.name+": "+err.Error())
			continue
		}

		if hasExpired(pub) {
			a.expired = k
		}
		a.tried = append(a.tried, fmt.Sprintf("%s (%s %s)", k.name, pub.Type(), gossh.FingerprintSHA256(pub)))
		return gossh.PublicKeys(&offer{t: a, k: k, pub: pub, algorithms: algorithms, at: len(a.tried) - 1})
	}
	return nil
}

// hasExpired reports whether a key is a certificate that is no longer valid.
func hasExpired(pub gossh.PublicKey) bool {
	parsed, _ := gossh.ParsePublicKey(pub.Marshal()) // the keys of an agent have a type of their own
	cert, ok := parsed.(*gossh.Certificate)
	return ok && cert.ValidBefore <= uint64(time.Now().Unix())
}

// An offer is a key that is being offered to a server. It signs only after the server has accepted the
// key, so the user is prompted only for the passphrase of a useful key.
type offer struct {
	t          *authentication
	k          *key
	pub        gossh.PublicKey
	algorithms []string // the signature algorithms that the configuration allows
	at         int      // index in t.tried
}

func (o *offer) Algorithms() []string { return o.algorithms }

func (o *offer) PublicKey() gossh.PublicKey { return o.pub }

func (o *offer) Sign(rand io.Reader, data []byte) (*gossh.Signature, error) {
	return o.SignWithAlgorithm(rand, data, "")
}

func (o *offer) SignWithAlgorithm(rand io.Reader, data []byte, algorithm string) (*gossh.Signature, error) {
	sig, err := o.k.signWith(o.t.call, o.t.ring, o.t.clock, rand, data, algorithm)
	if err != nil {
		o.t.tried[o.at] += ": the server accepts this key, but signing failed: " + err.Error()
		if file := cmp.Or(o.k.private, o.k); file.promptMu != nil {
			o.t.stillLocked = file
		}
		return nil, err
	}
	o.t.tried[o.at] += ": the server accepts this key, but rejected the signature"
	o.t.signed = o.k
	return sig, nil
}

// failure returns the error that explains why authentication failed.
func (a *authentication) failure(ctx context.Context, timedOut bool, err error) error {
	at := "authenticate as " + a.server.user + " at " + a.server.addr()
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", at, context.Cause(ctx))
	}
	if a.stopped != nil {
		return fmt.Errorf("%s: %w", at, a.stopped)
	}

	text := err.Error()
	switch { // the error is never Transient after the user has typed an answer, because a retry would prompt again
	case a.typed > 0 && strings.Contains(text, "unexpected message type 60"): // SSH_MSG_USERAUTH_PASSWD_CHANGEREQ
		return fmt.Errorf("%s: %w", at, expiredPasswordError())
	case a.answered && timedOut:
		return problem(gat.Denied, "try again, and confirm the login on your phone if the server sends a request to it", fmt.Errorf("%s: the server neither accepted nor rejected your answer: %w", at, errTimeout))
	case a.typed > 0:
		refusal := fmt.Errorf("%s: permission denied: %s not accepted", at, counted(a.typed, "answer was", "answers were"))
		if !strings.Contains(text, "unable to authenticate") {
			refusal = fmt.Errorf("%w: the server ended the login: %s", refusal, disconnectReason(text))
		}
		return problem(gat.Denied, hintWrongAnswer, refusal)
	case a.answered && broken(err):
		return problem(gat.Denied, "", fmt.Errorf("%s: the server closed the connection after your answer: %w", at, err))
	case timedOut:
		return problem(gat.Transient, "try again later, because the server or its user directory may be overloaded", fmt.Errorf("%s: %w", at, errTimeout))
	}

	tried := a.offered()
	const tooMany = "offer fewer keys: add ?identity=/PATH to the URL, or set IdentityFile and `IdentitiesOnly yes` in ~/.ssh/config"
	key := "check that " + a.server.user + " is your user name on the host, and that one of these keys is in ~/.ssh/authorized_keys there"
	refusesKeys := !slices.Contains(a.allowed, "publickey") && len(a.allowed) > 0
	keysDoNotHelp := a.partial || len(a.tried)+len(a.skipped) == 0
	switch {
	case strings.Contains(text, "ssh: disconnect"):
		return problem(gat.Denied, tooMany, fmt.Errorf("%s: %s: %w", at, tried, err))
	case broken(err) && len(a.tried) >= manyKeys && a.signed == nil:
		return problem(gat.Denied, tooMany, fmt.Errorf("%s: the connection was closed after %d keys: %s: %w", at, len(a.tried), tried, err))
	case broken(err) || (!strings.Contains(text, "unable to authenticate") && len(a.allowed) == 0):
		return problem(gat.Transient, "check the user name, or try again later", fmt.Errorf("%s: the connection was closed: %s: %w", at, tried, err))
	case len(a.excluded()) > 0 && keysDoNotHelp:
		return problem(gat.Denied, "check PreferredAuthentications, PasswordAuthentication, KbdInteractiveAuthentication, NumberOfPasswordPrompts and BatchMode in ~/.ssh/config",
			fmt.Errorf("%s: the ssh configuration disables the methods that the server accepts: %s", at, strings.Join(a.excluded(), ", ")))
	case a.partial:
		return problem(gat.Denied, "use "+systemClient+" for this host: the system's ssh supports more authentication methods",
			fmt.Errorf("%s: the server accepted a key, but also requires an unsupported method: %s", at, strings.Join(a.allowed, ", ")))
	case len(a.tried) == 0 && refusesKeys:
		return problem(gat.Denied, "use "+systemClient+" for this host: the system's ssh supports more authentication methods",
			fmt.Errorf("%s: the server accepts no keys, only these methods: %s", at, strings.Join(a.allowed, ", ")))
	case strings.Contains(text, "no common public key signature algorithm"):
		key = "the server accepts RSA keys only with SHA-1; to allow that, add `Host " + a.ring.config.Alias + "` and `PubkeyAcceptedAlgorithms +ssh-rsa` to ~/.ssh/config"
	case a.ring.config.Sets("pkcs11provider"):
		key = "use " + systemClient + " for this host: ssh:// does not load the keys of your PKCS11Provider"
	case a.stillLocked != nil:
		key = unlockHint(runtime.GOOS, usershell.Current().QuotePath(a.stillLocked.name))
	case a.expired != nil:
		key = "renew the certificate " + a.expired.name + ", which has expired"
	case a.ring.securityKey != nil:
		key = "run `ssh-add " + usershell.Current().QuotePath(a.ring.securityKey.name) + "` to load the key into ssh-agent, or use " + systemClient + " for this host"
	case len(a.tried) == 0:
		key = "create a key with ssh-keygen, and add its .pub file to ~/.ssh/authorized_keys on the host"
	}
	return problem(gat.Denied, key, fmt.Errorf("%s: permission denied: %s", at, tried))
}

// unlockHint says how to use an encrypted key without a prompt. Only Apple's own ssh and ssh-add can get its passphrase
// from the keychain.
func unlockHint(goos, key string) string {
	if goos == "darwin" {
		return "run `/usr/bin/ssh-add --apple-use-keychain " + key + "` to load the key into ssh-agent, or use " + systemClient + " for this host"
	}
	return "run `ssh-add " + key + "` to load the key into ssh-agent"
}

// disconnectPattern matches the SSH library's error text for a server's disconnect message (RFC 4253, section
// 11.1).
var disconnectPattern = lazyregexp.New(`ssh: disconnect, reason \d+: "?(.*?)"?$`)

// disconnectReason extracts the server's disconnect message from the library's error text.
func disconnectReason(text string) string {
	if m := disconnectPattern.FindStringSubmatch(text); m != nil {
		text = m[1]
	}
	return printable(text)
}

// offered describes which keys were tried and which could not be used.
func (a *authentication) offered() string {
	_, notes := a.ring.list()
	notes = slices.Concat(notes, a.skipped)
	tried := "no key found in ssh-agent or in ~/.ssh (id_rsa, id_ecdsa, id_ed25519)"
	if !a.ring.config.DefaultIdentities || len(a.skipped) > 0 {
		tried = "no usable key in the ssh configuration"
	}
	if a.ring.identity != "" {
		tried = "the key " + a.ring.identity + " could not be used"
	}
	if len(a.tried) > 0 {
		tried = "tried " + strings.Join(a.tried, ", ")
	}
	if len(notes) > 0 {
		tried += "; " + strings.Join(notes, "; ")
	}
	return tried
}

// describe briefly describes how the login was authenticated.
func (a *authentication) describe(h *hop, k *verifier) string {
	var parts []string
	switch {
	case a.signed == nil: // no key was used
	case a.signed.path == "": // a certificate or an agent's key; its name shows which
		parts = append(parts, a.signed.name)
	default:
		parts = append(parts, "key "+a.signed.name)
	}

	if a.answered {
		parts = append(parts, "password or code")
	}
	if len(parts) == 0 {
		parts = append(parts, "no authentication")
	}

	text := strings.Join(parts, " and ") + ", from " + h.config.Source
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
