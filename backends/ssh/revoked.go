package ssh

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	krlMagic      = "SSHKRL\n\x00" // begins a key revocation list; see PROTOCOL.krl of OpenSSH
	keygenTimeout = 30 * time.Second
)

// checkRevocation returns an error if a file of RevokedHostKeys revokes a host's key. As in ssh(1), a file that is missing
// or invalid revokes all keys.
func checkRevocation(ctx context.Context, h *hop, key gossh.PublicKey, file string) error {
	revoked, err := revokes(ctx, file, key)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return problem(gat.Permanent, "install the OpenSSH client", fmt.Errorf("check the key revocation list %s of RevokedHostKeys: %w", file, err))
	case err != nil:
		return problem(gat.Denied, "correct that file, or RevokedHostKeys in ~/.ssh/config", fmt.Errorf("check the host key of %s against RevokedHostKeys: %w", h.addr(), err))
	case revoked:
		return problem(gat.Denied, "ask the host's administrator to replace the key",
			fmt.Errorf("the host key of %s (%s %s) is revoked by %s, which RevokedHostKeys names", h.addr(), key.Type(), gossh.FingerprintSHA256(plainKey(key)), file))
	}
	return nil
}

// revokes reports whether a file revokes a key or a certificate. The file is a key revocation list, or has one public key on
// each line.
func revokes(ctx context.Context, file string, key gossh.PublicKey) (bool, error) {
	f, err := os.Open(file)
	if err != nil {
		return false, err
	}
	start, err := io.ReadAll(io.LimitReader(f, int64(len(krlMagic))))
	f.Close()
	if err != nil {
		return false, err
	}
	if string(start) == krlMagic {
		return queryKRL(ctx, file, key)
	}

	text, err := readFile(file, maxKnownHosts)
	if err != nil {
		return false, err
	}
	presented := [][]byte{plainKey(key).Marshal()}
	if cert, ok := key.(*gossh.Certificate); ok {
		presented = append(presented, cert.SignatureKey.Marshal())
	}

	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		listed, _, options, _, err := gossh.ParseAuthorizedKey([]byte(line))
		if err != nil || len(options) > 0 {
			return false, fmt.Errorf("%s:%d is not a public key", file, i+1)
		}

		for _, blob := range presented {
			if bytes.Equal(blob, plainKey(listed).Marshal()) {
				return true, nil
			}
		}
	}
	return false, nil
}

// queryKRL asks ssh-keygen whether a key revocation list revokes a key. Such a list may also name serial numbers, key IDs
// and hashes.
func queryKRL(ctx context.Context, list string, key gossh.PublicKey) (bool, error) {
	f, err := os.CreateTemp("", "zorilla-host-key-")
	if err != nil {
		return false, err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(gossh.MarshalAuthorizedKey(key))
	if err := errors.Join(err, f.Close()); err != nil {
		return false, err
	}

	ctx, cancel := context.WithTimeout(ctx, keygenTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "ssh-keygen", "-Q", "-f", list, f.Name()).CombinedOutput()
	switch {
	case err == nil:
		return false, nil
	case bytes.Contains(out, []byte(": REVOKED")):
		return true, nil
	}
	return false, fmt.Errorf("ssh-keygen -Q -f %s: %w: %s", list, err, strings.Join(lines(string(out)), "; "))
}
