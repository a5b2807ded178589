package unicore

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/youmark/pkcs8"
	"golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// signedLifetime is the validity of a token that is signed with an SSH key. It allows for differences between
// clocks.
const signedLifetime = 5 * time.Minute

const credentialHint = "write USER@ before the host to log in with a password, or add ?token_file=FILE, ?ssh_key=FILE or ?cert=FILE&key=FILE to the URL"

var errNoPrompt = errors.New("there is no terminal to prompt on")

// A prompt asks the user for a secret.
type prompt func(question string) (string, error)

// A credential authenticates the requests of a login.
type credential struct {
	name string // describes the credential in messages
	hint string // advice for a credential that the server rejects
	tls  *tls.Config

	// authorization returns the Authorization header of one request. It is nil for a client certificate.
	authorization func() (string, error)
}

// loadCredential reads the credential and the authorities that a URL names.
func loadCredential(e endpoint, ask prompt) (c credential, err error) {
	switch {
	case e.files[optionToken] != "":
		c = tokenCredential(e.files[optionToken])
	case e.files[optionSSHKey] != "":
		c, err = sshKeyCredential(e.user, e.files[optionSSHKey], ask)
	case e.files[optionCert] != "":
		c, err = certificateCredential(e.files[optionCert], cmp.Or(e.files[optionKey], e.files[optionCert]), ask)
	case e.user != "":
		c, err = passwordCredential(e, ask)
	default:
		err = hint.Errorf(errors.New("the UNICORE URL names no credential"), credentialHint)
	}

	c.tls = cmp.Or(c.tls, new(tls.Config))
	if err != nil || e.files[optionCA] == "" {
		return c, err
	}

	data, err := os.ReadFile(e.files[optionCA])
	if err != nil {
		return c, fmt.Errorf("read the certificate authority: %w", err)
	}
	c.tls.RootCAs = x509.NewCertPool()
	if !c.tls.RootCAs.AppendCertsFromPEM(data) {
		return c, fmt.Errorf("%s contains no certificate in PEM format", e.files[optionCA])
	}
	return c, nil
}

func passwordCredential(e endpoint, ask prompt) (c credential, err error) {
	var password string
	if file := e.files[optionPassword]; file != "" {
		var data []byte
		data, err = os.ReadFile(file)
		password = strings.TrimRight(string(data), "\r\n")
	} else {
		password, err = ask(fmt.Sprintf("Password for %s@%s: ", e.user, e.address))
	}

	if errors.Is(err, errNoPrompt) {
		err = hint.Errorf(err, "add ?%s=FILE to the URL", optionPassword)
	}
	if err != nil {
		return c, fmt.Errorf("read the password: %w", err)
	}

	header := "Basic " + base64.StdEncoding.EncodeToString([]byte(e.user+":"+password))
	return credential{
		name:          "the password of " + e.user,
		hint:          "check the user name and the password",
		authorization: func() (string, error) { return header, nil },
	}, nil
}

// tokenForm is the syntax of a bearer token (RFC 6750).
var tokenForm = lazyregexp.New(`^[\w.~+/-]+=*$`)

// tokenCredential reads the file for each request, so that another program can renew the token during a run.
func tokenCredential(file string) credential {
	c := credential{name: "the token in " + file, hint: "write a new token to " + file}
	c.authorization = func() (string, error) {
		data, err := os.ReadFile(file)
		if err != nil {
			return "", &gat.Error{Class: gat.Denied, Err: fmt.Errorf("read the token: %w", err)}
		}
		token := strings.TrimSpace(string(data))
		if !tokenForm.MatchString(token) {
			return "", &gat.Error{Class: gat.Denied, Err: fmt.Errorf("%s does not contain a token", file), Hint: c.hint}
		}
		if end := expiry(token); !end.IsZero() && time.Now().After(end) {
			return "", &gat.Error{Class: gat.Denied, Err: fmt.Errorf("%s expired at %s", c.name, end.UTC().Format(time.RFC3339)), Hint: c.hint}
		}
		return "Bearer " + token, nil
	}
	return c
}

// expiry returns the time at which a JSON Web Token expires. It returns the zero time for other tokens.
func expiry(token string) time.Time {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return time.Time{}
	}
	var claims struct{ Exp int64 }
	data, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(data, &claims) != nil || claims.Exp == 0 {
		return time.Time{}
	}
	return time.Unix(claims.Exp, 0)
}

// sshKeyCredential signs a short-lived JSON Web Token for each request.
func sshKeyCredential(user, file string, ask prompt) (credential, error) {
	key, err := readKey(file, ask)
	if err != nil {
		return credential{}, err
	}

	algorithm, sign := signerOf(key)
	if sign == nil {
		return credential{}, hint.Errorf(fmt.Errorf("the type of the key in %s is not supported", file), "use an Ed25519, RSA or ECDSA P-256 key")
	}

	encode := base64.RawURLEncoding.EncodeToString
	authorization := func() (string, error) {
		now := time.Now()
		claims, err := json.Marshal(map[string]any{"sub": user, "iss": user, "iat": now.Unix(), "exp": now.Add(signedLifetime).Unix()})
		if err != nil {
			return "", err
		}
		text := encode([]byte(`{"typ":"JWT","alg":"`+algorithm+`"}`)) + "." + encode(claims)
		signature, err := sign([]byte(text))
		return "Bearer " + text + "." + encode(signature), err
	}

	return credential{
		name:          "the SSH key " + file,
		hint:          "check that the site has the public key for the account " + user + ", and check this machine's clock with `" + usershell.Current().PrintTime() + "`",
		authorization: authorization,
	}, nil
}

// signerOf returns the JSON Web Signature algorithm for a key (RFC 7518 and 8037), and its implementation. The
// function is nil if the key's type is not supported.
func signerOf(key crypto.PrivateKey) (algorithm string, sign func(text []byte) ([]byte, error)) {
	switch key := key.(type) {
	case ed25519.PrivateKey:
		return "EdDSA", func(text []byte) ([]byte, error) { return ed25519.Sign(key, text), nil }
	case *rsa.PrivateKey:
		return "RS256", func(text []byte) ([]byte, error) {
			digest := sha256.Sum256(text)
			return rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:])
		}
	case *ecdsa.PrivateKey:
		if key.Curve != elliptic.P256() {
			return "", nil
		}
		return "ES256", func(text []byte) ([]byte, error) {
			digest := sha256.Sum256(text)
			r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
			if err != nil {
				return nil, err
			}
			return slices.Concat(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))), nil
		}
	}
	return "", nil
}

func certificateCredential(certFile, keyFile string, ask prompt) (credential, error) {
	chain, err := os.ReadFile(certFile)
	if err != nil {
		return credential{}, fmt.Errorf("read the certificate: %w", err)
	}

	key, err := readKey(keyFile, ask)
	if err != nil {
		return credential{}, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return credential{}, fmt.Errorf("read the key %s: %w", keyFile, err)
	}

	pair, err := tls.X509KeyPair(chain, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if err != nil {
		return credential{}, fmt.Errorf("read the certificate %s: %w", certFile, err)
	}
	c := credential{name: fmt.Sprintf("the certificate %q", pair.Leaf.Subject), hint: "ask the site to map the certificate to your account"}
	if end := pair.Leaf.NotAfter; time.Now().After(end) {
		return c, hint.Errorf(fmt.Errorf("%s expired at %s", c.name, end.UTC().Format(time.RFC3339)), "renew the certificate in %s", certFile)
	}

	c.tls = &tls.Config{Certificates: []tls.Certificate{pair}}
	return c, nil
}

// readKey returns the first private key in a file in PEM or OpenSSH format. It asks for the passphrase of an
// encrypted key.
func readKey(file string, ask prompt) (crypto.PrivateKey, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}

	block, data := pem.Decode(data)
	for block != nil && !strings.HasSuffix(block.Type, "PRIVATE KEY") {
		block, data = pem.Decode(data)
	}
	if block == nil {
		return nil, fmt.Errorf("%s contains no private key in PEM or OpenSSH format", file)
	}

	key, err := decodeKey(block, func() (string, error) { return ask(fmt.Sprintf("Passphrase for %s: ", file)) })
	if err != nil {
		return nil, fmt.Errorf("read the key %s: %w", file, err)
	}
	if pointer, ok := key.(*ed25519.PrivateKey); ok {
		return *pointer, nil
	}
	return key, nil
}

func decodeKey(block *pem.Block, ask func() (string, error)) (crypto.PrivateKey, error) {
	isPKCS8 := block.Type == "ENCRYPTED PRIVATE KEY"
	key, err := ssh.ParseRawPrivateKey(pem.EncodeToMemory(block))
	if _, encrypted := errors.AsType[*ssh.PassphraseMissingError](err); !encrypted && !isPKCS8 {
		return key, err
	}
	passphrase, err := ask()
	if err != nil {
		return nil, fmt.Errorf("it needs a passphrase: %w", err)
	}
	if isPKCS8 {
		return pkcs8.ParsePKCS8PrivateKey(block.Bytes, []byte(passphrase))
	}
	return ssh.ParseRawPrivateKeyWithPassphrase(pem.EncodeToMemory(block), []byte(passphrase))
}
