//go:build linux

package openssh_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/openssh"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	for _, good := range []string{"openssh://das5", "openssh://me@das5", "openssh://me@das5:2222/", "openssh://[2001:db8::1]:22", "openssh://a.b-c_d"} {
		u, err := url.Parse(good)
		if err != nil {
			t.Fatal(err)
		}
		if err := (openssh.Backend{}).Check(u); err != nil {
			t.Errorf("%s: %v", good, err)
		}
	}
	longName := strings.Repeat("h", 300)
	for _, bad := range []string{
		"ssh://h",
		"openssh:h",
		"openssh://",
		"openssh://@h",
		"openssh://me:secret@h",
		"openssh://h:0",
		"openssh://h:",
		"openssh://h/path",
		"openssh://h?jump=x",
		"openssh://h#x",
		"openssh://-oProxyCommand",
		"openssh://h%20x",
		"openssh://-x@h",
		"openssh://a%3Bb@h",
		"openssh://" + longName,
	} {
		u, err := url.Parse(bad)
		if err != nil {
			continue // url.Parse rejects it before the backend sees it
		}
		err = (openssh.Backend{}).Check(u)
		if gat.ClassOf(err) != gat.Invalid || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want an error of class Invalid that shows no password", bad, err)
		}
		checkMessage(t, strings.Replace(bad, longName, "$LONG", 1), err, longName, "$LONG")
	}
	if err := (openssh.Backend{}).Check(nil); gat.ClassOf(err) != gat.Invalid {
		t.Errorf("Check(nil) = %v, want an error of class Invalid", err)
	}
}

// checkMessage compares the cause and the hint of err with the golden file.
func checkMessage(t testing.TB, label string, err error, oldnew ...string) {
	t.Helper()
	text := fmt.Sprint(err)
	if e, ok := errors.AsType[*gat.Error](err); ok {
		text = hint.Add(e.Err.Error(), e.Hint)
	}
	golden.Check(t, label, text, oldnew...)
}

// script writes a shell script that replaces ssh, and returns its path.
func script(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "ssh")
	if err := gattest.WriteProgram(path, []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// The ssh program is missing, is not OpenSSH, or misbehaves.
func TestBrokenSSHProgram(t *testing.T) {
	t.Parallel()
	const hello = `[ "$1" = -V ] && { echo OpenSSH_9.2p1 >&2; exit; }` + "\n"
	for name, c := range map[string]struct {
		program string
		class   gat.Class
	}{
		"missing":        {filepath.Join(t.TempDir(), "none"), gat.Permanent},
		"dropbear":       {script(t, `echo "Dropbear v2022.83" >&2; exit 1`), gat.Permanent},
		"not OpenSSH":    {script(t, `echo "Sun_SSH_1.1.4" >&2`), gat.Permanent},
		"old":            {script(t, `echo "OpenSSH_5.3p1, OpenSSL 1.0.1e-fips" >&2`), gat.Permanent},
		"hangs":          {script(t, `sleep 1000`), gat.Transient},
		"config hangs":   {script(t, hello+`sleep 1000`), gat.Transient},
		"bad config":     {script(t, hello+`echo "/home/me/.ssh/config line 3: Bad configuration option: frobnicate" >&2; exit 255`), gat.Invalid},
		"never logs in":  {script(t, hello+`[ "$1" = -G ] && exit; echo "just a moment" >&2; sleep 1000`), gat.Transient},
		"exits silently": {script(t, hello+`[ "$1" = -G ] && exit; exit 1`), gat.Transient},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			hangs := strings.Contains(name, "hangs")
			b := openssh.Backend{Program: c.program, Limits: shell.Limits{Timeout: timeoutFor(hangs || name == "never logs in")}}
			err := gattest.Refused(t, b, target("h", ""), c.class)
			if !hangs {
				checkMessage(t, "", err)
			} else if !errors.Is(err, openssh.ErrHung) { // on a busy machine, an earlier step may time out
				t.Errorf("got error %v, want %v", err, openssh.ErrHung)
			}
			if took := time.Since(began); took > load.Stretch(30*time.Second) {
				t.Errorf("the login failed only after %v", took)
			}
		})
	}
}

// ssh before 8.4 uses SSH_ASKPASS only if it has a display and no terminal.
func TestOldSSHUsesAskpass(t *testing.T) {
	t.Setenv("DISPLAY", "")
	program := script(t, `case $1 in
-V) echo OpenSSH_7.4p1 >&2; exit ;;
-G) exit ;;
esac
(exec </dev/tty) 2>/dev/null && { echo "there is a terminal" >&2; exit 255; }
[ -n "$DISPLAY" ] || { echo "no display" >&2; exit 255; }
answer=$("$SSH_ASKPASS" "me@h's password: ") || exit 255
echo "Permission denied (password). [$answer]" >&2
exit 255`)
	u := &user{answers: map[string]string{"password": "sesame"}}
	gattest.Refused(t, openssh.Backend{Program: program, Self: self(t)}, u.at(target("h", "")), gat.Denied, "[sesame]")
	u.expect(t, 1, "me@h's password:")
}

// A site must not be able to use the user's keys, even if the user's configuration forwards the agent.
func TestAgentIsNotForwarded(t *testing.T) {
	at := real(t, "ForwardAgent yes")
	program := script(t, `case " $* " in
*" -V "* | *" -G "*) exec ssh "$@" ;;
esac
echo "Permission denied (publickey). [$(ssh -G "$@" | grep ^forwardagent)]" >&2
exit 255`)
	gattest.Refused(t, openssh.Backend{Program: program}, at, gat.Denied, "[forwardagent no]")
}

// real returns a target whose home directory has the given configuration for the system's ssh.
func real(t *testing.T, config ...string) gat.Target {
	t.Helper()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("ssh is not installed")
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, ".ssh"), 0o700); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(config, "\n") + "\nHost *\nIdentityAgent none\nIdentityFile none\nGlobalKnownHostsFile /dev/null\n"
	if err := os.WriteFile(filepath.Join(dir, ".ssh", "config"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return target("h", dir)
}

// listen serves connections on this machine until the test ends. It returns the ssh configuration of a
// host with that address.
func listen(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // exits when the listener is closed
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { c.Close() })
			go serve(c) // exits when the connection is closed
		}
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return "Host h\nHostName 127.0.0.1\nPort " + port
}

// Failures of the system's ssh before authentication have the right class and include ssh's message.
func TestFailureBeforeAuthentication(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config string
		class  gat.Class
		want   []string
	}{
		// The resolver rejects a name with an empty label without asking a DNS server.
		"unknown name":    {"Host h\nHostName no-such-host..invalid", gat.NotFound, []string{"Could not resolve hostname"}},
		"nothing listens": {"Host h\nHostName 127.0.0.1\nPort 1", gat.Transient, []string{"Connection refused"}},
		"garbage":         {listen(t, func(c net.Conn) { c.Write([]byte(strings.Repeat("HTTP/1.1 400 Bad Request\r\n\x00\xff\r\n", 200))) }), gat.Permanent, nil},
		"closes":          {listen(t, func(c net.Conn) { c.Close() }), gat.Transient, []string{"MaxStartups"}},
		"half a banner":   {listen(t, func(c net.Conn) { c.Write([]byte("SSH-2.0-Open")) }), gat.Transient, []string{"timed out"}},
		"silent":          {listen(t, func(net.Conn) {}), gat.Transient, []string{"timed out"}},
		"proxy fails":     {"Host h\nProxyCommand sh -c 'echo no ticket for the gateway >&2; exit 3'", gat.Transient, []string{"no ticket for the gateway", "ProxyCommand"}},
		"proxy hangs":     {"Host h\nProxyCommand sleep 1000", gat.Transient, []string{"timed out"}},
		"bad option":      {"Host h\nFrobnicate yes", gat.Invalid, []string{"frobnicate", "ssh_config"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := gattest.Refused(t, openssh.Backend{Limits: shell.Limits{Timeout: timeoutFor(slices.Contains(c.want, "timed out") || name == "garbage")}}, real(t, c.config), c.class)
			for _, s := range c.want {
				if !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(s)) {
					t.Errorf("the error does not contain %q:\n%v", s, err)
				}
			}
		})
	}
	t.Run("cancelled", func(t *testing.T) {
		t.Parallel()
		shut := filepath.Join(t.TempDir(), "shut")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { // exits when the login is cancelled
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for ctx.Err() == nil {
				if _, err := os.Stat(shut); err == nil {
					cancel()
				}
				<-tick.C
			}
		}()
		_, err := openssh.Backend{}.Open(ctx, real(t, "Host h\nProxyCommand sh -c 'echo the gate is shut >&2; : > "+shut+"; exec sleep 1000'"))
		if !errors.Is(err, context.Canceled) || gat.ClassOf(err) != gat.Transient || !strings.Contains(err.Error(), "the gate is shut") {
			t.Errorf("%v", err)
		}
	})
}

// Messages of various OpenSSH versions get the right class and hint.
func TestExplain(t *testing.T) {
	t.Parallel()
	for output, class := range map[string]gat.Class{
		"Host key verification failed.\r\n":                                                                                                          gat.Denied,
		"@@@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @@@\r\nSHA256:abc.\r\n":                                                                gat.Denied,
		"kex_exchange_identification: banner line contains invalid characters\r\n":                                                                   gat.Permanent,
		"ssh: connect to host h port 2222: Connection refused\r\n":                                                                                   gat.Transient,
		"/etc/ssh/ssh_config line 53: Unsupported option \"gssapiauthentication\"\nssh: connect to host 10.8.0.2 port 24: Connection refused\n":      gat.Transient,
		"me@h: Permission denied (publickey,gssapi-with-mic).\r\n":                                                                                   gat.Denied,
		"Received disconnect from 192.0.2.1 port 22:2: Too many authentication failures\r\nDisconnected\r\n":                                         gat.Denied,
		"ssh: Could not resolve hostname h: Temporary failure in name resolution\r\n":                                                                gat.Transient,
		"ssh: Could not resolve hostname h: nodename nor servname provided, or not known\r\n":                                                        gat.NotFound,
		"no ticket\nbanner exchange: Connection to UNKNOWN port 65535: Broken pipe\r\n":                                                              gat.Transient,
		"channel 0: open failed: administratively prohibited: open failed\r\nstdio forwarding failed\r\nConnection closed by UNKNOWN port 65535\r\n": gat.Denied,
		"channel 0: open failed: connect failed: No route to host\r\nstdio forwarding failed\r\n":                                                    gat.Transient,
		"Unable to negotiate with 192.0.2.1 port 22: no matching host key type found. Their offer: ssh-rsa\r\n":                                      gat.Permanent,
		"Timeout, server h not responding.\r\n":                                                                                                      gat.Transient,
		"client_loop: send disconnect: Broken pipe\r\n":                                                                                              gat.Transient,
		"Connection to h closed by remote host.\r\n":                                                                                                 gat.Transient,
		"":                             gat.Transient,
		"\x1b[31mwhat\x07 is this\x00": gat.Transient,
	} {
		err := shell.Classified(gat.OpLogIn, "", openssh.Explain(output, "me@h:2222", true))
		if gat.ClassOf(err) != class {
			t.Errorf("%q: got class %v, want %v: %v", output, gat.ClassOf(err), class, err)
		}
		checkMessage(t, fmt.Sprintf("%q", output), err)
	}
}

func FuzzExplain(f *testing.F) {
	f.Add("Host key verification failed.\r\n")
	f.Add("@@@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @@@\nssh-keygen -f \"/x\" -R \"h\"")
	f.Add("ssh: connect to host h port 22: \nConnection closed by UNKNOWN port 65535")
	f.Fuzz(func(t *testing.T, output string) {
		err := openssh.Explain(output, "h", false)
		if err == nil || strings.ContainsAny(err.Error(), "\r\n\x1b\x00") {
			t.Errorf("Explain(%q) = %q, want an error without control characters", output, err)
		}
	})
}

// FuzzMaster checks that an exchange with a master that sends arbitrary bytes terminates and does not
// panic.
func FuzzMaster(f *testing.F) {
	packet := func(values ...uint32) []byte {
		b := binary.BigEndian.AppendUint32(nil, uint32(4*len(values)))
		for _, v := range values {
			b = binary.BigEndian.AppendUint32(b, v)
		}
		return b
	}
	hello := packet(1, 4)
	alive := packet(0x80000005, 1, 99)
	f.Add([]byte("SSH-2.0-no"))
	f.Add(append(hello, alive...))
	f.Add(append(append(hello, alive...), packet(0x80000006, 0, 7)...))
	f.Add(append(append(hello, alive...), packet(0x80000003, 0, 0xffffffff)...))
	f.Add(packet(1, 5))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, want []byte) {
		dir, err := os.MkdirTemp("", "mux") //nolint:usetesting // t.TempDir is too long for a socket path
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		l, err := net.Listen("unix", filepath.Join(dir, "m"))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() { // exits when the listener or the connection is closed
			c, err := l.Accept()
			if err == nil {
				c.Write(want)
				c.(*net.UnixConn).CloseWrite()
				c.Read(make([]byte, 1<<10))
				c.Close()
			}
		}()
		openssh.Talk(t.Context(), filepath.Join(dir, "m"))
	})
}

// timeoutFor returns the timeout for a login. It is short only if the test waits for it to expire. Even
// then, it must leave time for the earlier steps on a busy machine.
func timeoutFor(hang bool) time.Duration {
	if hang {
		return 2 * time.Second
	}
	return time.Minute
}
