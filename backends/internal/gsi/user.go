package gsi

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// Paths holds the locations of a user's credential files.
type Paths struct {
	Proxy       string // path of a proxy certificate file; if set, Cert and Key are not used
	Cert, Key   string
	Authorities string // the CA directory
}

// Locate finds a user's files in the same places as the Globus tools. An empty home means the user's own
// home directory. Only in that case is a valid proxy that grid-proxy-init wrote to /tmp used.
func Locate(getenv func(string) string, home string, now time.Time) Paths {
	p := Paths{getenv("X509_USER_PROXY"), getenv("X509_USER_CERT"), getenv("X509_USER_KEY"), getenv("X509_CERT_DIR")}
	if home == "" {
		home, _ = os.UserHomeDir() // on failure, a later error names the missing files
		defaultProxy := fmt.Sprintf("/tmp/x509up_u%d", os.Getuid())
		if c, err := readProxy(defaultProxy, now); err == nil && p.Proxy+p.Cert == "" && c.Expires().Sub(now) > time.Hour {
			p.Proxy = defaultProxy
		}
	}
	dir := filepath.Join(home, ".globus")
	p.Cert = cmp.Or(p.Cert, filepath.Join(dir, "usercert.pem"))
	p.Key = cmp.Or(p.Key, filepath.Join(dir, "userkey.pem"))
	if p.Authorities == "" {
		p.Authorities = filepath.Join(dir, "certificates")
		if _, err := os.Stat(p.Authorities); err != nil {
			p.Authorities = "/etc/grid-security/certificates"
		}
	}
	return p
}

// A User holds a user's grid credential, and provides the proxy certificates to log in with. It is safe
// for concurrent use.
type User struct {
	paths Paths
	own   *Credential     // the user's certificate and key; nil if a proxy certificate file is used instead
	key   *rsa.PrivateKey // key of the proxies that this User creates
}

// A Prompt asks the user for a passphrase.
type Prompt func(question string) (string, error)

// Load reads a user's credential. A nil ask means that the user cannot be prompted for a passphrase.
func Load(p Paths, ask Prompt, now time.Time) (*User, error) {
	if p.Proxy != "" {
		return &User{paths: p}, nil
	}

	chain, err := readChain(p.Cert)
	if err != nil {
		return nil, denied(fmt.Errorf("read your grid certificate: %w", err),
			"set X509_USER_CERT and X509_USER_KEY to the paths of your PEM files, or X509_USER_PROXY to the path of a proxy certificate")
	}

	u := &User{paths: p, own: &Credential{Chain: chain}}
	if err := u.checkTime(now); err != nil {
		return nil, err
	}

	data, err := readPrivate(p.Key)
	if err != nil {
		return nil, err
	}
	if u.own.Key, err = unlock(p.Key, data, ask); err != nil {
		return nil, err
	}
	if !u.own.keyMatches() {
		return nil, denied(fmt.Errorf("the key %s does not match the certificate %s", p.Key, p.Cert), "set X509_USER_KEY to the key that was issued with this certificate")
	}

	u.key, err = rsa.GenerateKey(rand.Reader, 2048)
	return u, err
}

func (u *User) checkTime(now time.Time) error {
	err := checkTime(u.own.Chain[0], now)
	if err != nil {
		return denied(fmt.Errorf("your certificate %s %w", u.paths.Cert, err), "check this machine's clock with `"+usershell.Current().PrintTime()+"`; if it is right, ask your certificate authority for a new certificate")
	}
	return nil
}

// Proxy returns a full proxy that is valid at now. It creates a new one, or rereads the user's proxy file,
// which the user may have renewed.
func (u *User) Proxy(now time.Time) (*Credential, error) {
	if u.own == nil {
		return readProxy(u.paths.Proxy, now)
	}
	return u.Backdated(now, Backdate)
}

// Backdated returns a full proxy whose validity starts the given duration before now. It needs the user's
// own key, and fails if the user has only a proxy file.
func (u *User) Backdated(now time.Time, by time.Duration) (*Credential, error) {
	if u.own == nil {
		return nil, errors.New("a proxy file cannot be backdated")
	}
	if err := u.checkTime(now); err != nil {
		return nil, err
	}
	return u.own.Proxy(u.key, now.Add(-by), now.Add(Lifetime))
}

func readProxy(path string, now time.Time) (*Credential, error) {
	renewHint := "run grid-proxy-init, or " + usershell.Current().UnsetEnv("X509_USER_PROXY") + " to use your certificate"
	data, err := readPrivate(path)
	if err != nil {
		return nil, err
	}

	c := &Credential{}
	if c.Chain, err = parseChain(path, data); err != nil {
		return nil, denied(err, renewHint)
	}
	if c.Key, err = unlock(path, data, nil); err != nil {
		return nil, err
	}

	switch err = checkTime(c.Chain[0], now); {
	case err != nil: // the error is explained below
	case !c.keyMatches():
		err = errors.New("contains a key that does not match its certificate")
	case Limited(c.Chain):
		err = errors.New("is a limited proxy, which gatekeepers do not accept")
	default:
		return c, nil
	}
	return nil, denied(fmt.Errorf("your proxy certificate %s %w", path, err), renewHint)
}

func denied(err error, hint string) error {
	return &gat.Error{Class: gat.Denied, Err: err, Hint: hint}
}
