package arc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A credential identifies the user to a CE. Exactly one of user, token and tokenFile is set.
type credential struct {
	user      *gsi.User
	token     string
	tokenFile string
	name      string // description for messages
}

// credential selects the user's credential. It looks for a token in the order of the WLCG Bearer Token
// Discovery specification, and otherwise uses X.509. An X509_* variable overrides the default token files.
func (b *Backend) credential(ctx context.Context, t gat.Target, paths gsi.Paths) (*credential, error) {
	if token := strings.TrimSpace(b.getenv("BEARER_TOKEN")); token != "" {
		return &credential{token: token, name: "token in BEARER_TOKEN"}, nil
	}

	file, err := b.tokenFile(t.Home)
	if err != nil {
		return nil, err
	}
	if file != "" {
		return &credential{tokenFile: file, name: "token in " + file}, nil
	}

	user, err := b.keys.User(ctx, t, paths, time.Now())
	if errors.Is(err, fs.ErrNotExist) && b.getenv("X509_USER_CERT")+b.getenv("X509_USER_KEY") == "" {
		return nil, denied(fmt.Errorf("found no token, no proxy certificate, and no certificate with a key in %s", filepath.Dir(paths.Cert)),
			"set BEARER_TOKEN_FILE to the path of a token, or X509_USER_PROXY to the path of a proxy certificate")
	}
	if err != nil {
		return nil, err
	}

	proxy, err := user.Proxy(time.Now())
	if err != nil {
		return nil, err
	}
	return &credential{user: user, name: fmt.Sprintf("certificate %q", gsi.Subject(proxy.Owner()))}, nil
}

// tokenFile returns the path of the user's token, or "" if there is none. As in [gsi.Locate], it looks in
// /tmp only if home is empty.
func (b *Backend) tokenFile(home string) (string, error) {
	if file := b.getenv("BEARER_TOKEN_FILE"); file != "" {
		return file, nil
	}
	if b.getenv("X509_USER_PROXY")+b.getenv("X509_USER_CERT") != "" {
		return "", nil
	}
	dirs := []string{b.getenv("XDG_RUNTIME_DIR")}
	if home == "" {
		dirs = append(dirs, "/tmp")
	}
	for _, dir := range dirs {
		file := filepath.Join(dir, fmt.Sprintf("bt_u%d", os.Getuid()))
		if info, err := os.Stat(file); err == nil && dir != "" {
			return file, gsi.CheckPrivate(file, info) // any user can create a file in /tmp
		}
	}
	return "", nil
}

// certificate returns the client certificate for a handshake. It is empty if the user has a token.
func (c *credential) certificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if c.user == nil {
		return &tls.Certificate{}, nil
	}
	proxy, err := c.user.Proxy(time.Now())
	if err != nil {
		return nil, err
	}
	return proxy.TLS(), nil
}

// tokenSyntax is the syntax of a bearer token in RFC 6750.
var tokenSyntax = lazyregexp.New(`^[\w.~+/-]+=*$`)

// bearer returns the user's token, or "" if the user has a certificate. It reads a token file on every call,
// because tokens are short-lived and another program renews them.
func (c *credential) bearer() (string, error) {
	const renewHint = "get a new token, for example with htgettoken or oidc-token, and set BEARER_TOKEN_FILE to its path"
	if c.user != nil {
		return "", nil
	}

	token := c.token
	if c.tokenFile != "" {
		data, err := os.ReadFile(c.tokenFile)
		if err != nil {
			return "", denied(fmt.Errorf("read your token: %w", err), renewHint)
		}
		token = strings.TrimSpace(string(data))
	}

	if !tokenSyntax.MatchString(token) {
		return "", denied(fmt.Errorf("the %s is empty or malformed", c.name), renewHint)
	}
	// The CE gives the same response for an expired token as for an unknown user.
	if end := expiry(token); !end.IsZero() && time.Now().After(end) {
		return "", denied(fmt.Errorf("the %s expired on %s", c.name, end.UTC().Format("2006-01-02 15:04 MST")), renewHint)
	}
	return token, nil
}

// expiry returns the expiry time of a JSON Web Token, without verifying the token. It returns the zero time
// for any other token.
func expiry(token string) time.Time {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return time.Time{}
	}
	var claims struct{ Exp float64 }
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil || claims.Exp <= 0 {
		return time.Time{}
	}
	return time.Unix(int64(claims.Exp), 0)
}

// hostVerifier returns a function that verifies a server against the grid's CA directory. If no authority
// there issued the server's certificate, the function uses the system's authorities.
func hostVerifier(dir, host string) func(tls.ConnectionState) error {
	trust, trustErr := gsi.ReadTrust(dir)
	return func(c tls.ConnectionState) error {
		gridErr := trustErr
		if trustErr == nil {
			gridErr = trust.VerifyHost(c.PeerCertificates, host, time.Now())
			if _, unknown := errors.AsType[x509.UnknownAuthorityError](gridErr); !unknown {
				return gridErr
			}
		}
		options := x509.VerifyOptions{DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range c.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		if _, err := c.PeerCertificates[0].Verify(options); err != nil {
			return gridErr
		}
		return nil
	}
}

func denied(err error, hint string) error {
	return &gat.Error{Class: gat.Denied, Err: err, Hint: hint}
}
