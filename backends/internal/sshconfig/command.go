package sshconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
)

// errTooOld is the error for an ssh without -G, which is older than OpenSSH 6.8 or is not OpenSSH.
var errTooOld = errors.New("this ssh does not support -G")

// isUnknownOption reports whether stderr contains ssh's error for an unknown option.
func isUnknownOption(stderr string) bool {
	stderr = strings.ToLower(stderr)
	for _, s := range []string{"option -- g", "option -- 'g'", "unknown argument", "unknown option", "usage:"} {
		if strings.Contains(stderr, s) {
			return true
		}
	}
	return false
}

// runSSH resolves the query with ssh -G.
func (q query) runSSH(ctx context.Context, program string, limit time.Duration) (Host, error) {
	args := []string{"-G", "-T", "-o", "ControlPath=%C"} // ssh prints the value of %C, which depends on its version
	if !q.own {
		name := q.config()
		if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
			name = "none"
		}
		args = append(args, "-F", name)
	}
	if q.user != "" {
		args = append(args, "-l", q.user)
	}
	if q.port != "" {
		args = append(args, "-p", q.port)
	}
	args = append(args, "--", q.host)

	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out, stderr, err := run(limited, program, args...)

	operation := "resolve the ssh configuration of " + q.host
	message := oneLine(string(stderr.text))
	switch {
	case ctx.Err() != nil:
		return Host{}, &Error{Err: fmt.Errorf("%s: %w", operation, context.Cause(ctx))}
	case limited.Err() != nil:
		if message != "" {
			message = ": " + message
		}
		return Host{}, &Error{Hint: "run `ssh -v -G " + q.host + "` to find the Match exec command or name lookup that hangs",
			Err: fmt.Errorf("%s: ssh -G did not exit within %v%s", operation, limit, message)}
	case err != nil && isUnknownOption(message):
		return Host{}, errTooOld
	case err != nil && message != "":
		return Host{}, &Error{Hint: "correct the file, then test it with `ssh -G " + q.host + "`", Err: fmt.Errorf("%s: %s", operation, message)}
	case err != nil:
		return Host{}, &Error{Hint: "run `ssh -G " + q.host + "` to see the details", Err: fmt.Errorf("%s: ssh -G: %w", operation, err)}
	case out.truncated:
		return Host{}, &Error{Err: fmt.Errorf("%s: ssh -G printed more than %d bytes", operation, maxOutput)}
	}

	v := parse(out.text)
	if v.one("hostname") == "" {
		return Host{}, errTooOld
	}
	if !q.own {
		v.rehome(accountHome(), q.home)
	}
	v.addPostQuantum(limited, program)

	q.printed = true
	h, err := v.host(q)
	if err != nil {
		return Host{}, &Error{Hint: "correct ~/.ssh/config", Err: fmt.Errorf("%s: %w", operation, err)}
	}
	h.Source = "ssh -G " + q.host
	return h, nil
}

// run runs a program until it exits or ctx ends.
func run(ctx context.Context, program string, args ...string) (out, stderr *capped, err error) {
	cmd := exec.CommandContext(ctx, program, args...)
	detach(cmd)
	cmd.WaitDelay = time.Second
	out = &capped{limit: maxOutput}
	stderr = &capped{limit: maxStderr}
	cmd.Stdout = out
	cmd.Stderr = stderr

	err = jobobject.Run(cmd)
	if errors.Is(err, exec.ErrWaitDelay) && ctx.Err() == nil {
		err = nil // the program succeeded; a process that it has left, as by Match exec, holds its output open
	}
	return out, stderr, err
}

// addPostQuantum allows the post-quantum key exchange of OpenSSH 9.9 if only the age of the installed ssh excludes it, and
// not the configuration. The built-in client has no other post-quantum exchange.
func (v values) addPostQuantum(ctx context.Context, program string) {
	const keyword, exchange = "kexalgorithms", "mlkem768x25519-sha256"
	list := v.first(keyword)
	if list == "" || strings.Contains(list, exchange) {
		return
	}

	out, _, err := run(ctx, program, "-G", "-T", "-F", os.DevNull, "default")
	sorted := func(list string) []string { return slices.Sorted(strings.SplitSeq(list, ",")) } // macOS changes only the order
	if err == nil && slices.Equal(sorted(parse(out.text).first(keyword)), sorted(list)) {
		v[keyword] = []string{exchange + "," + list}
	}
}

// parse parses the output of ssh -G, in which each line has a keyword and a value.
func parse(text []byte) values {
	v := values{}
	for line := range strings.Lines(string(text)) {
		keyword, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		keyword = strings.ToLower(keyword)
		keyword = cmp.Or(currentKeywords[keyword], keyword)
		v[keyword] = append(v[keyword], strings.TrimSpace(value))
	}

	for _, keyword := range pathLists {
		v[keyword] = splitPaths(v[keyword])
	}
	return v
}

// rehome moves the paths that are inside the directory from to the directory to. This is needed because
// ssh has already expanded ~ in some paths, using the account's home directory.
func (v values) rehome(from, to string) {
	below := func(p, dir string) (string, bool) {
		return strings.CutPrefix(p, strings.TrimSuffix(dir, string(filepath.Separator))+string(filepath.Separator))
	}
	for _, keyword := range []string{"userknownhostsfile", "identityagent"} {
		for i, p := range v[keyword] {
			if _, there := below(p, to); there {
				continue
			}
			if rest, ok := below(p, from); ok {
				v[keyword][i] = filepath.Join(to, rest)
			}
		}
	}
}

// oneLine joins a program's error output into one printable line.
func oneLine(s string) string {
	var lines []string
	for line := range strings.Lines(s) {
		line = strings.Map(func(r rune) rune {
			if unicode.IsControl(r) {
				return -1
			}
			return r
		}, strings.ToValidUTF8(line, "?"))
		line = strings.TrimSpace(line)
		if line != "" {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

// capped is a writer that retains the first limit bytes and discards the rest.
type capped struct {
	text      []byte
	limit     int
	truncated bool // some bytes were discarded
}

func (c *capped) Write(p []byte) (int, error) {
	keep := min(len(p), c.limit-len(c.text))
	c.text = append(c.text, p[:keep]...)
	c.truncated = c.truncated || keep < len(p)
	return len(p), nil
}
