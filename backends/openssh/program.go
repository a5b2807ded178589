package openssh

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A version is an OpenSSH version, such as 9.2.
type version struct{ major, minor int }

var (
	minVersion            = version{6, 8} // first version with ssh -G
	askpassRequireVersion = version{8, 4} // first version with SSH_ASKPASS_REQUIRE
	socketForwardVersion  = version{9, 4} // first version that forwards to a unix socket without a listener
)

func (v version) before(w version) bool {
	return v.major < w.major || (v.major == w.major && v.minor < w.minor)
}

func (v version) String() string { return fmt.Sprintf("%d.%d", v.major, v.minor) }

var versionForm = lazyregexp.New(`OpenSSH_([0-9]{1,4})\.([0-9]{1,4})`)

// A program is the system's ssh.
type program struct {
	path    string
	version version
	limit   time.Duration // timeout for ssh to print its version or configuration
}

// find locates the ssh program and checks its version.
func find(ctx context.Context, name string, limit time.Duration) (program, error) {
	if name == "" {
		name = "ssh"
	}
	p := program{limit: limit}
	path, err := exec.LookPath(name)
	if err != nil {
		return p, problem(gat.Permanent, "install the OpenSSH client, or use ssh:// instead of openssh://", fmt.Errorf("find the ssh program: %w", err))
	}
	p.path = path

	out, errs, err := p.run(ctx, nil, "-V")
	if err != nil {
		return p, fmt.Errorf("get the version of %s: %w", path, err)
	}
	m := versionForm.FindStringSubmatch(out + errs)
	if m == nil {
		return p, problem(gat.Permanent, "use ssh:// instead of openssh://", fmt.Errorf("%s is not OpenSSH: it reports the version %q", path, lastLine(out+errs)))
	}

	p.version.major, _ = strconv.Atoi(m[1])
	p.version.minor, _ = strconv.Atoi(m[2])
	if p.version.before(minVersion) {
		return p, problem(gat.Permanent, "use ssh:// instead of openssh://", fmt.Errorf("%s is OpenSSH %v, but version %v or later is required", path, p.version, minVersion))
	}
	return p, nil
}

// errHung is the error for an ssh that did not exit in time.
var errHung = errors.New("ssh did not exit")

// run runs ssh, waits for it to exit, and returns its standard output and standard error.
func (p program) run(ctx context.Context, env []string, args ...string) (out, errs string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.limit, errHung)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.Env = env
	cmd.WaitDelay = time.Second
	detach(cmd)
	cmd.Cancel = func() error { killAll(cmd); return nil }
	err = cmd.Run()
	switch cause := context.Cause(ctx); {
	case err != nil && errors.Is(cause, errHung):
		err = problem(gat.Transient, "check that no Match exec command in ~/.ssh/config hangs", fmt.Errorf("%w within %v", cause, p.limit))
	case err != nil && cause != nil:
		err = cause
	}
	return stdout.String(), stderr.String(), err
}

// settings is ssh's configuration for a destination, by lower-case key. If a key occurs several times, the
// first value is used.
type settings map[string]string

// value returns the value of key, or "" if it is unset, "none" or "0".
func (s settings) value(key string) string {
	if v := s[key]; v != "none" && v != "0" {
		return v
	}
	return ""
}

// resolve returns ssh's configuration for a destination, using ssh -G.
func (p program) resolve(ctx context.Context, env, options []string, to address) (settings, error) {
	args := slices.Concat([]string{"-G"}, options, to.args())
	out, errs, err := p.run(ctx, env, args...)
	if err != nil {
		if _, ok := errors.AsType[*exec.ExitError](err); ok {
			return nil, problem(gat.Invalid, "correct ~/.ssh/config or /etc/ssh/ssh_config", fmt.Errorf("ssh rejected its configuration: %s", strings.Join(shell.Lines(errs), "; ")))
		}
		return nil, fmt.Errorf("get the ssh configuration with ssh -G: %w", err)
	}
	s := settings{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if _, ok := s[strings.ToLower(key)]; !ok {
			s[strings.ToLower(key)] = value
		}
	}
	return s, nil
}

// configFile writes a configuration for a user whose .ssh directory is not in the default location, and
// returns the file's path.
func configFile(dir, home string) (string, error) {
	own := filepath.Join(home, ".ssh")
	var b strings.Builder
	fmt.Fprintf(&b, "Include %s\nHost *\nUserKnownHostsFile %s\n", quoted(filepath.Join(own, "config")), quoted(escaped(filepath.Join(own, "known_hosts"))))
	for _, name := range []string{"id_ed25519", "id_ecdsa", "id_rsa"} {
		if file := filepath.Join(own, name); exists(file) {
			fmt.Fprintf(&b, "IdentityFile %s\n", quoted(escaped(file)))
		}
	}
	b.WriteString("Include /etc/ssh/ssh_config\n")
	path := filepath.Join(dir, "config")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		return "", fmt.Errorf("write the configuration for ssh: %w", err)
	}
	return path, nil
}

// quoted quotes a path for ssh's configuration, which has no escape sequences.
func quoted(path string) string { return `"` + path + `"` }

// escaped protects the percent signs in path from expansion by ssh.
func escaped(path string) string { return strings.ReplaceAll(path, "%", "%%") }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// options returns the options for every connection that ssh makes for this package:
//
//	-T -a -x                no terminal, no agent or X11 forwarding
//	BatchMode               yes if the user cannot be prompted
//	ClearAllForwardings     the user's forwardings are for the user's own sessions
//	PermitLocalCommand      no, for the same reason
//	EscapeChar              none, so that all bytes pass unchanged
//	LogLevel                VERBOSE, to learn how the master authenticated
//	ServerAliveInterval     unless the user has set it
//	ConnectTimeout          unless the user has set it
func (b Backend) options(s settings, canPrompt bool) []string {
	o := []string{"-T", "-a", "-x", "-e", "none",
		"-o", "ClearAllForwardings=yes", "-o", "PermitLocalCommand=no", "-o", "LogLevel=VERBOSE"}
	if !canPrompt {
		o = append(o, "-o", "BatchMode=yes")
	}
	if alive := s.value("serveraliveinterval"); alive == "" || (alive == "300" && s.value("batchmode") == "yes") { // Debian's default in batch mode
		o = append(o, "-o", fmt.Sprintf("ServerAliveInterval=%d", seconds(b.KeepAlive)), "-o", fmt.Sprintf("ServerAliveCountMax=%d", aliveMisses))
	}
	if s.value("connecttimeout") == "" {
		o = append(o, "-o", fmt.Sprintf("ConnectTimeout=%d", seconds(b.Timeout)))
	}
	return o
}

// seconds returns d in seconds, rounded up. ssh accepts only whole seconds.
func seconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }

// environment returns the environment for ssh. If socket is set, ssh sends its prompts there through the
// helper self. Otherwise it does not prompt.
func (p program) environment(self, socket string) []string {
	env := slices.DeleteFunc(os.Environ(), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return strings.HasPrefix(name, "SSH_ASKPASS") || name == askVariable || name == relayVariable
	})
	if socket == "" {
		return append(env, "SSH_ASKPASS_REQUIRE=never")
	}
	env = append(env, "SSH_ASKPASS="+self, "SSH_ASKPASS_REQUIRE=force", askVariable+"="+socket)
	if p.version.before(askpassRequireVersion) && os.Getenv("DISPLAY") == "" {
		// Older versions use SSH_ASKPASS only if there is no terminal, which is already the case, and
		// DISPLAY is set. The display is never used.
		env = append(env, "DISPLAY=:")
	}
	return env
}

// problem returns err with a class and a hint. See [shell.Problem].
func problem(class gat.Class, hint string, err error) error { return shell.Problem(class, hint, err) }

func printable(s string) string { return shell.Printable(s) }
