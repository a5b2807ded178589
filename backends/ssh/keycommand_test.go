//go:build unix

package ssh_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
)

// keyCommand returns a line of ssh_config whose command runs a script with the arguments args.
func keyCommand(t *testing.T, script, args string) string {
	t.Helper()
	return "KnownHostsCommand /bin/sh " + writeFile(t, filepath.Join(t.TempDir(), "keys"), script) + " " + args + "\n"
}

// The command gets the same questions as from the installed ssh.
func TestKnownHostsCommandArguments(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip("ssh is not installed")
	}

	for _, hash := range []string{"sha256", "md5"} {
		s, tg := setup(t, "h")
		tg.Dial = nil
		host, port, _ := net.SplitHostPort(s.listen(t))
		addLine(t, tg.Home, host+" "+publicText(s.hostKeys...))

		// For ORDER, OpenSSH 9.2 expands %H without the alias and the port. With this alias, all versions agree.
		dir := filepath.Join(tg.Home, ".ssh")
		command := keyCommand(t, `printf '<%s>' "$@" >>`+dir+"/log", `%I %H %t %f %K "%h  %p" %n-%r-%k-%% ${PATH} $HOME ';' #`)
		configure(t, tg.Home, "%sHostName %s\nPort %s\nHostKeyAlias %s\nFingerprintHash %s\nIdentityAgent none\n"+
			"UserKnownHostsFile %[6]s/known_hosts\nIdentityFile %[6]s/id_ed25519\n", command, host, port, host, hash, dir)
		questions := func() string {
			text, _ := os.ReadFile(dir + "/log")
			os.Remove(dir + "/log")
			return string(text)
		}

		out, err := exec.CommandContext(t.Context(), program, "-F", dir+"/config", "-o", "BatchMode=yes", "-T", "me@h", "true").CombinedOutput()
		if strings.Contains(string(out), "Bad configuration option") {
			t.Skipf("the installed ssh is too old: %s", out)
		}
		want := questions()
		if err != nil || want == "" {
			t.Fatalf("ssh asked %q, and got the error %v: %s", want, err, out)
		}

		login(t, ssh.Backend{}, tg)
		if diff := cmp.Diff(want, questions()); diff != "" {
			t.Errorf("(-ssh +ours):\n%s", diff)
		}
	}
}

// The rules are those of check_host_key and order_hostkeyalgs in OpenSSH 10. The server's address is that of a [memConn].
func TestKnownHostsCommand(t *testing.T) {
	t.Parallel()
	key := newKey(t, "ed25519")
	second := newKey(t, "ecdsa")
	other := newKey(t, "ed25519")
	answer := func(question, prefix string, key gossh.Signer) string {
		return fmt.Sprintf("case \"$1 $2\" in %s) printf %%s '%s %s';; esac\n", question, prefix, strings.TrimSpace(publicText(key)))
	}
	byName := answer(`*" [h]:2222"`, "[h]:2222", key)

	for name, c := range map[string]struct {
		script string
		logsIn bool
	}{
		"known key":             {byName, true},
		"less preferred type":   {answer(`*" [h]:2222"`, "[h]:2222", second), true},
		"key only for ordering": {answer("ORDER*", "[h]:2222", key), false},
		"key without the port":  {answer("*", "h", key), false},
		"revoked without port":  {byName + answer(`"HOSTNAME h"`, "@revoked h", key), false},
		"other key for address": {byName + answer(`"ADDRESS [192.0.2.2]:2222"`, "[192.0.2.2]:2222", other), false},
		"late failure":          {byName + `test "$1" = ORDER`, false},
		"too much output":       {byName + "echo; head -c 2000000 /dev/zero", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, tg, d, known := unknownServer(t, "StrictHostKeyChecking yes\nCheckHostIP yes\n"+keyCommand(t, c.script, "%I %H"))
			s.hostKeys = []gossh.Signer{key, second}
			backend := ssh.Backend{}
			backend.Config.Program = "none" // an older ssh does not know the keyword
			if c.logsIn {
				login(t, backend, tg)
			} else {
				refused(t, backend, tg, gat.Denied)
			}

			_, err := os.Stat(known)
			if err == nil || len(d.asked) > 0 {
				t.Errorf("the key was saved (%v), or the user was asked %q", err == nil, d.asked)
			}
		})
	}
}

// ssh does not search the PATH, and gives up if it cannot start the command.
func TestKnownHostsCommandCannotStart(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"true", "/no/such/program", "/bin/echo %Q"} {
		_, tg := setup(t, "h")
		configure(t, tg.Home, "KnownHostsCommand %s\n", command)
		backend := ssh.Backend{}
		backend.Config.Program = "none"
		refused(t, backend, tg, gat.Denied, command)
	}
}
