package ssh

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

// A verifier decides whether to trust the host key that one server presents. A changed or revoked key is
// always rejected, whatever the configuration. For an unknown key, StrictHostKeyChecking selects whether
// it is rejected, accepted if the user agrees, or accepted on first use.
type verifier struct {
	c      *connector
	h      *hop
	remote net.Addr
	ctx    context.Context
	clock  *stepTimer

	printed []byte // the output of the KnownHostsCommand
	known   *knownHosts

	trusted []byte // the key that was accepted; nil if there is none
	err     error  // why the key was rejected
	note    string // a remark for the user on how the key was accepted
}

func (c *connector) verifier(ctx context.Context, h *hop, remote net.Addr, clock *stepTimer) (*verifier, error) {
	v := &verifier{c: c, h: h, remote: remote, ctx: ctx, clock: clock}
	if h.config.Sets("knownhostscommand") { // its keys take part in the choice of the algorithm
		if err := v.runCommand(sshconfig.KeyQuery{Reason: "ORDER"}, []string{h.name()}); err != nil {
			return nil, err
		}
	}
	return v, v.read()
}

// read takes a new snapshot of the known keys.
func (v *verifier) read() error {
	known, err := readKnownHosts(v.c.home, v.h, v.printed)
	if err != nil {
		return err
	}
	v.known = known
	return nil
}

// check returns nil if the login may continue with a server that presents key. The server presents it again whenever the
// session keys are renewed, long after the context of the login has ended.
func (v *verifier) check(key gossh.PublicKey) error {
	if bytes.Equal(key.Marshal(), v.trusted) {
		return nil
	}
	v.trusted = nil

	v.err = v.askCommand(key)
	if v.err == nil {
		v.err = v.checkRestrictions(key)
	}
	if v.err == nil {
		v.err = v.known.check(v.h, key)
	}
	if unknown, ok := errors.AsType[*unknownHost](v.err); ok {
		v.err = v.checkUnknown(plainKey(key), unknown, v.err)
	}

	if v.err == nil {
		v.trusted = key.Marshal()
	}
	return v.err
}

// checkUnknown decides about the key of an unknown host. The error refusal is returned if the key is rejected.
func (v *verifier) checkUnknown(key gossh.PublicKey, unknown *unknownHost, refusal error) error {
	ask := asker(v.h.config, v.c.target.Ask)
	strict := v.h.config.StrictHostKeyChecking
	if len(v.h.config.UserKnownHostsFiles) == 0 { // with UserKnownHostsFile none, ssh trusts only the machine's files
		return refusal
	}

	d := v.c.shared.host(v.h.name(), string(key.Marshal()))
	if err := d.lock(v.ctx, v.clock, v.c.target.Pause); err != nil {
		return fmt.Errorf("wait for the decision on the host key of %s: %w", v.h.addr(), err)
	}
	defer d.unlock()

	// Another login or program may have added the key in the meantime.
	if err := v.read(); err != nil {
		return err
	}

	switch {
	case v.known.check(v.h, key) == nil:
		return nil
	case strict == sshconfig.Yes:
		return refusal
	case d.trusted:
		return nil
	case strict == sshconfig.Ask && ask == nil, strict != sshconfig.Ask && unknown.bad:
		return refusal
	case strict == sshconfig.Ask && d.refused != nil && time.Since(d.at) < refusalCacheTime:
		return fmt.Errorf("%w: %w", refusal, d.refused)
	case strict == sshconfig.Ask:
		if err := v.ask(key, unknown); err != nil {
			if v.ctx.Err() != nil {
				return fmt.Errorf("prompt for the host key of %s: %w", v.h.addr(), context.Cause(v.ctx))
			}
			if again, ok := errors.AsType[*gat.Error](err); ok && again.Class == gat.Transient {
				return problem(gat.Transient, again.Hint, again.Err) // the prompt was never shown
			}
			d.refused = err
			d.at = time.Now()
			return fmt.Errorf("%w: %w", refusal, err)
		}
	default:
		v.note = "accepted a new host key without a prompt"
		if strict == sshconfig.No {
			v.note += " (StrictHostKeyChecking no is treated as accept-new)"
		}
	}

	d.trusted = true
	if err := v.save(key); err != nil {
		v.note = strings.TrimPrefix(v.note+"; could not save the host key: "+err.Error(), "; ")
	}
	return nil
}

// ask prompts the user to trust the key. Like ssh, it accepts yes, no or the fingerprint.
func (v *verifier) ask(key gossh.PublicKey, unknown *unknownHost) error {
	fingerprint := gossh.FingerprintSHA256(key)
	at := v.h.addr()
	if v.h.port == "22" {
		at = v.h.host
	}
	if v.h.written.host != v.h.host {
		at = v.h.written.host + " (" + at + ")"
	}

	question := fmt.Sprintf("the host key of %s is unknown: the host presented %s %s. Compare it with the fingerprint from the host's administrator. Trust this key? (yes/no)", at, strings.TrimPrefix(key.Type(), "ssh-"), fingerprint)
	if unknown.bad {
		question = unknown.text + "\n" + question
	}

	defer v.clock.pause()()
	for range maxTries {
		answer, err := v.c.target.Ask(v.ctx, v.c.target.Site, question, false)
		if err != nil {
			return promptCause(err)
		}
		answer = strings.TrimSpace(answer)
		switch {
		case strings.EqualFold(answer, "yes") || answer == fingerprint:
			return nil
		case strings.EqualFold(answer, "no") || answer == "":
			return errors.New("you did not accept the key")
		}
		question = "type yes, no or the fingerprint: trust the key " + fingerprint + " of " + at + "? (yes/no)"
	}
	return errors.New("your answer was neither yes nor no")
}

// save appends the host's key to the user's known_hosts.
func (v *verifier) save(key gossh.PublicKey) error {
	file := v.known.file
	if file == "" {
		return nil
	}

	name := knownhosts.Normalize(v.h.name())
	if v.h.config.HashKnownHosts {
		name = knownhosts.HashHostname(name)
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer filelock.Release(f)

	// Continue without the lock if it takes too long or the file system has no locks. The line is appended
	// in one write, which is all that ssh itself relies on.
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	filelock.WaitSystem(ctx, f, filelock.Exclusive) //nolint:errcheck // see above

	// A line of UTF-8 would make a file in UTF-16 unreadable. Its byte order mark has two bytes, which decode to nothing.
	head := make([]byte, 2)
	if n, _ := f.ReadAt(head, 0); n == len(head) && len(textfile.Decode(head)) == 0 {
		return fmt.Errorf("%s must first be converted from UTF-16 to UTF-8", file)
	}

	line := []byte(knownhosts.Line([]string{name}, key) + "\n")
	if end, err := f.Stat(); err != nil {
		return err
	} else if n := end.Size(); n > 0 {
		last := make([]byte, 1)
		if _, err := f.ReadAt(last, n-1); err != nil {
			return err
		}
		if !bytes.Equal(last, []byte("\n")) {
			line = append([]byte("\n"), line...)
		}
	}

	if _, err := f.Write(line); err != nil {
		return err
	}
	return f.Sync()
}
