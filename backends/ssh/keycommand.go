package ssh

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
)

const (
	commandSource  = "KnownHostsCommand" // stands for the command's output wherever a known_hosts file is named
	commandTimeout = 30 * time.Second
)

// askCommand adds the keys that the user's KnownHostsCommand prints for the key that a server has presented. The questions
// are those of check_host_key in OpenSSH's sshconnect.c.
func (v *verifier) askCommand(key gossh.PublicKey) error {
	if !v.h.config.Sets("knownhostscommand") {
		return nil
	}

	fingerprint := gossh.FingerprintSHA256(plainKey(key))
	if strings.EqualFold(v.h.config.Value("fingerprinthash"), "md5") {
		fingerprint = "MD5:" + gossh.FingerprintLegacyMD5(plainKey(key))
	}
	q := sshconfig.KeyQuery{Reason: "HOSTNAME", Type: key.Type(), Fingerprint: fingerprint, Key: base64.StdEncoding.EncodeToString(key.Marshal())}

	v.printed = nil
	if err := v.runCommand(q, v.h.names()); err != nil {
		return err
	}
	if byAddress := v.addressToCheck(); byAddress != nil {
		q.Reason = "ADDRESS"
		if err := v.runCommand(q, byAddress.names()); err != nil {
			return err
		}
	}
	return v.read()
}

// runCommand runs the KnownHostsCommand once for each of the names, and adds its output to v.printed.
func (v *verifier) runCommand(q sshconfig.KeyQuery, names []string) error {
	defer v.clock.pause()() // ConnectTimeout is meant for the server
	ctx, cancel := context.WithTimeoutCause(v.ctx, commandTimeout, errTimeout)
	defer cancel()

	for _, name := range names {
		q.Name = knownhosts.Normalize(name)
		out, err := v.h.config.RunKnownHostsCommand(ctx, q)
		if err != nil {
			return v.commandError(q.Name, err)
		}
		v.printed = append(append(v.printed, out...), '\n')
	}
	return nil
}

// commandError returns the error for a KnownHostsCommand that has failed with err when it was asked about name.
func (v *verifier) commandError(name string, err error) error {
	err = fmt.Errorf("run the KnownHostsCommand `%s` for %s: %w", printable(v.h.config.Value("knownhostscommand")), name, err)
	switch {
	case v.ctx.Err() != nil:
		return err
	case errors.Is(err, errTimeout):
		return problem(gat.Transient, "try again later", err)
	}
	return problem(gat.Denied, "correct the command; if the host does not need it, set `KnownHostsCommand none` for the host in ~/.ssh/config", err)
}
