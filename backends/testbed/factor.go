package testbed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// factorLog is the file in which a host with a second factor logs each attempt to enter a code.
const factorLog = "/var/log/factor"

// Factor describes a second authentication factor: a code that PAM passes to a program for checking
// (pam_exec). Token servers are commonly integrated in this way.
type Factor struct {
	// Code is the correct code, of letters and digits. It never expires.
	Code string
	// Keyless makes the host ask for the code without requiring a key first.
	Keyless bool
	// Expired marks alice's password as expired. After the correct code, the host asks for a new password.
	Expired bool
}

// Oddity returns a host with the given name that requires the second factor. Its sshd prompts with
// keyboard-interactive, through PAM.
func (f Factor) Oddity(name string) Oddity {
	methods := "publickey,keyboard-interactive"
	if f.Keyless {
		methods = "keyboard-interactive"
	}
	account := "pam_permit.so"
	age := ""
	if f.Expired {
		account = "pam_unix.so"
		age = `sed -i 's/^alice:\([^:]*\):[^:]*:/alice:\1:0:/' /etc/shadow`
	}
	return Oddity{
		Name: name,
		SSHD: "UsePAM yes\nKbdInteractiveAuthentication yes\nAuthenticationMethods " + methods + "\n",
		Setup: strings.NewReplacer("CODE", f.Code, "ACCOUNT", account, "AGE", age, "LOG", factorLog).Replace(`
cat >/etc/factor <<'end'
#!/bin/sh
code=$(tr -d '\000')
echo "$PAM_USER" >>LOG
[ "$code" = CODE ]
end
chmod 0755 /etc/factor
cat >/etc/pam.d/sshd <<'end'
auth requisite pam_exec.so quiet expose_authtok /etc/factor
auth required pam_permit.so
account required ACCOUNT
password required pam_unix.so
session required pam_permit.so
end
AGE
`),
	}
}

// Install makes a running host require the second factor. Open sessions are not affected.
func (f Factor) Install(ctx context.Context, h *Host) error {
	odd := f.Oddity(h.Name)
	if _, err := h.Exec(ctx, "/bin/sh", "-ec", odd.Setup); err != nil {
		return err
	}
	config, err := h.readFile(sshdConfig)
	if err != nil {
		return err
	}
	if err := h.WriteFile(sshdConfig, append([]byte(odd.SSHD), config...), 0o644); err != nil {
		return err
	}
	return h.RestartSSHD()
}

// CodeCount returns the number of codes that were entered on a host with a [Factor] since the host
// started.
func (h *Host) CodeCount(ctx context.Context) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	b, err := h.readFile(factorLog)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, fmt.Errorf("count codes on %s: %w", h.Name, err)
	}
	return bytes.Count(b, []byte("\n")), nil
}
