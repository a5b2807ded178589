package sshconfig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
	"unicode"
)

const (
	defaultLimit = 10 * time.Second
	maxOutput    = 1 << 20 // maximum bytes in the output of a program and in a configuration file
	maxStderr    = 4 << 10 // bytes of ssh's standard error that are retained
)

// A Resolver resolves configurations. The zero value is ready to use. A Resolver
// is safe for concurrent use.
type Resolver struct {
	// Program is the path of ssh; "none" means to read the files without it. Empty
	// means the ssh in PATH, if there is one.
	Program string

	// Limit bounds one resolution, Match exec commands and name lookups included.
	// Zero means 10 s.
	Limit time.Duration
}

// Resolve returns the settings with which ssh would connect to host. Home is the directory that contains
// the user's .ssh; empty means $HOME. A non-empty user or port overrides the configuration, as on ssh's
// command line.
//
// If home is not the home directory of the user's account, Resolve reads only home/.ssh/config and not the
// machine's configuration, like `ssh -F`. Errors are of type [*Error].
func (r Resolver) Resolve(ctx context.Context, home, host, user, port string) (Host, error) {
	if home == "" {
		h, err := os.UserHomeDir()
		if err != nil {
			return Host{}, &Error{Err: fmt.Errorf("find the home directory that contains .ssh: %w", err)}
		}
		home = h
	}

	q := query{home: filepath.Clean(home), host: host, user: user, port: port}
	q.own = q.home == accountHome()
	if err := q.check(); err != nil {
		return Host{}, &Error{Err: err}
	}
	if r.Limit <= 0 {
		r.Limit = defaultLimit
	}

	program := r.Program
	if program == "" {
		program, _ = exec.LookPath("ssh")
	}
	if program != "" && program != "none" {
		h, err := q.runSSH(ctx, program, r.Limit)
		if !errors.Is(err, errTooOld) {
			return h, err
		}
	}
	return q.read()
}

// A query is a request to resolve one host.
type query struct {
	home string
	own  bool // home is that of the user's account
	host string
	user string // empty means as configured
	port string // empty means as configured

	printed bool // the values come from ssh -G, which has expanded some of them
}

// config is the path of the user's configuration.
func (q query) config() string { return filepath.Join(q.home, ".ssh", "config") }

// check rejects a host or user that could be mistaken for an option, or that contains shell
// metacharacters, because a ProxyCommand or Match exec may pass it to a shell. ssh does the same.
func (q query) check() error {
	for what, s := range map[string]string{"host": q.host, "user": q.user} {
		if strings.HasPrefix(s, "-") || len(s) > 1024 || strings.IndexFunc(s, func(r rune) bool {
			return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune("'`\"$\\;&<>|(){}*?!~#", r)
		}) >= 0 {
			return fmt.Errorf("the %s name %q contains invalid characters", what, s)
		}
	}
	if q.host == "" {
		return errors.New("the host name is missing")
	}
	return nil
}
