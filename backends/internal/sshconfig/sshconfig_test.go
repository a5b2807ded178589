//go:build unix

package sshconfig_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// home creates a home directory with the given ssh configuration.
func home(t *testing.T, config string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, ".ssh"), 0o700); err != nil {
		t.Fatal(err)
	}
	if config != "" {
		write(t, filepath.Join(dir, ".ssh", "config"), config)
	}
	return dir
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// both runs a test twice: with the installed ssh, and with the package's own reader.
func both(t *testing.T, f func(t *testing.T, r sshconfig.Resolver)) {
	t.Run("ssh", func(t *testing.T) {
		t.Parallel()
		if _, err := exec.LookPath("ssh"); err != nil {
			t.Skip("ssh is not installed")
		}
		f(t, sshconfig.Resolver{})
	})
	t.Run("files", func(t *testing.T) {
		t.Parallel()
		f(t, sshconfig.Resolver{Program: "none"})
	})
}

const example = `
Host foo Alias
  HostName %h.Example.ORG
  User bob
  Port 2222
  IdentityFile "~/my keys/%h_%r"
  IdentityFile %d/.ssh/k
  IdentitiesOnly yes
  CertificateFile ~/.ssh/c-cert.pub
  IdentityAgent ~/agent
  ProxyJump a@b:22,ssh://c
  UserKnownHostsFile "~/.ssh/known hosts" ~/k2
  HostKeyAlias ali
  StrictHostKeyChecking accept-new
  ConnectTimeout 70
  HashKnownHosts yes
  AddressFamily inet6
Host bar
  ProxyCommand nc -x %n '%h' %p %r 100%%
  StrictHostKeyChecking no
  IdentityAgent none
  IdentityFile none
Match host matched
  User mat
Host *
  User everybody
  Port 2200
`

func TestResolve(t *testing.T) {
	t.Parallel()
	both(t, func(t *testing.T, r sshconfig.Resolver) {
		h := home(t, example)
		path := func(s string) string { return filepath.Join(h, s) }
		known := []string{path(".ssh/known_hosts"), path(".ssh/known_hosts2")}
		system := []string{"/etc/ssh/ssh_known_hosts", "/etc/ssh/ssh_known_hosts2"}
		usual := []string{path(".ssh/id_rsa"), path(".ssh/id_ecdsa"), path(".ssh/id_ecdsa_sk"), path(".ssh/id_ed25519"), path(".ssh/id_ed25519_sk")}
		for _, c := range []struct {
			host, user, port string
			want             sshconfig.Host
		}{
			{"foo", "", "", sshconfig.Host{
				HostName: "foo.example.org", User: "bob", Port: "2222",
				IdentityFiles: []string{path("my keys/foo.example.org_bob"), path(".ssh/k")}, IdentitiesOnly: true,
				CertificateFiles: []string{path(".ssh/c-cert.pub")}, IdentityAgent: path("agent"),
				ProxyJump: []string{"a@b:22", "c"}, HostKeyAlias: "ali",
				UserKnownHostsFiles: []string{path(".ssh/known hosts"), path("k2")}, GlobalKnownHostsFiles: system,
				StrictHostKeyChecking: sshconfig.AcceptNew, HashKnownHosts: true, ConnectTimeout: 70 * time.Second, AddressFamily: "inet6",
			}},
			{"bar", "", "", sshconfig.Host{
				HostName: "bar", User: "everybody", Port: "2200", IdentityAgent: "none",
				ProxyCommand: "nc -x bar 'bar' 2200 everybody 100%", UserKnownHostsFiles: known, GlobalKnownHostsFiles: system,
				StrictHostKeyChecking: sshconfig.No, AddressFamily: "any",
			}},
			{"bar", "me", "1", sshconfig.Host{
				HostName: "bar", User: "me", Port: "1", IdentityAgent: "none",
				ProxyCommand: "nc -x bar 'bar' 1 me 100%", UserKnownHostsFiles: known, GlobalKnownHostsFiles: system,
				StrictHostKeyChecking: sshconfig.No, AddressFamily: "any",
			}},
			{"matched", "", "", sshconfig.Host{
				HostName: "matched", User: "mat", Port: "2200", IdentityFiles: usual, DefaultIdentities: true,
				UserKnownHostsFiles: known, GlobalKnownHostsFiles: system, AddressFamily: "any",
			}},
			// Host patterns match the name as it was typed.
			{"Alias", "", "22", sshconfig.Host{
				HostName: "alias.example.org", User: "bob", Port: "22",
				IdentityFiles: []string{path("my keys/alias.example.org_bob"), path(".ssh/k")}, IdentitiesOnly: true,
				CertificateFiles: []string{path(".ssh/c-cert.pub")}, IdentityAgent: path("agent"),
				ProxyJump: []string{"a@b:22", "c"}, HostKeyAlias: "ali",
				UserKnownHostsFiles: []string{path(".ssh/known hosts"), path("k2")}, GlobalKnownHostsFiles: system,
				StrictHostKeyChecking: sshconfig.AcceptNew, HashKnownHosts: true, ConnectTimeout: 70 * time.Second, AddressFamily: "inet6",
			}},
		} {
			got, err := r.Resolve(t.Context(), h, c.host, c.user, c.port)
			if err != nil {
				t.Errorf("%+v: %v", c, err)
				continue
			}
			c.want.Alias = c.host
			c.want.Source = "ssh -G " + c.host
			if r.Program == "none" {
				c.want.Source = path(".ssh/config")
			}
			// Old versions of ssh also list default keys of obsolete types.
			if len(got.IdentityFiles) > len(usual) {
				got.IdentityFiles = got.IdentityFiles[:len(usual)]
			}
			if diff := cmp.Diff(c.want, got, cmpopts.IgnoreUnexported(sshconfig.Host{}), cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("%s (-want +got):\n%s", c.host, diff)
			}
		}
	})
}

func TestNoConfiguration(t *testing.T) {
	t.Parallel()
	both(t, func(t *testing.T, r sshconfig.Resolver) {
		h, err := r.Resolve(t.Context(), home(t, ""), "Host.Example", "", "")
		if err != nil {
			t.Fatal(err)
		}
		if h.HostName != "host.example" || h.Port != "22" || h.User != sshconfig.LocalUser() || !h.DefaultIdentities || h.StrictHostKeyChecking != sshconfig.Ask {
			t.Errorf("got %+v", h)
		}
		if h.IdentityAgent != "" || h.ProxyCommand != "" || h.ProxyJump != nil || h.Value("hostname") == "x" || h.Value("no such") != "" {
			t.Errorf("got %+v", h)
		}
	})
}

// The error for an invalid configuration names the line or the invalid value.
func TestInvalidConfiguration(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config string
		ssh    string // a substring of the error if ssh resolves the configuration; empty means no error
		files  string // the same if the package reads the files
	}{
		"keyword":        {"Host h\n  Hostname x\n  Colour red\n", ".ssh/config: line 3: Bad configuration option: colour", ""},
		"argument":       {"Host h\n  Port many\n", ".ssh/config line 2:", "many"},
		"host key check": {"StrictHostKeyChecking maybe\n", ".ssh/config line 1:", "maybe"},
		"token":          {"IdentityFile ~/%Q\n", "%Q", "%Q"},
		"proxy token":    {"ProxyCommand nc %d\n", "%d", "%d"},
		"single percent": {"IdentityFile ~/x%\n", `"~/x%"`, `"~/x%"`},
		"variable":       {"IdentityFile ${NO_SUCH_VARIABLE}/x\n", "NO_SUCH_VARIABLE", "NO_SUCH_VARIABLE"},
		"open variable":  {"IdentityFile ${HOME/x\n", "${HOME/x", "${HOME/x"},
		"user":           {"IdentityFile ~nobody.of.this.name/x\n", "nobody.of.this.name", "nobody.of.this.name"},
		"exec":           {"Match exec true\n  User x\n", "", "Match exec"},
		"late exec":      {"Match final host h exec true\n  User x\n", "", "Match exec"},
		"canonical name": {"CanonicalizeHostname yes\nCanonicalizeMaxDots 0\nHostName 192.0.2.1\n", "", "CanonicalizeHostname"},
		"quote":          {"\nUser \"x\n", "line 2", "line 2"},
		"jump token":     {"ProxyJump %d@gate\n", "%d", "%d"},
		"huge":           {"#" + strings.Repeat("x", 2<<20), "", "1048576"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			both(t, func(t *testing.T, r sshconfig.Resolver) {
				want := c.ssh
				if r.Program == "none" {
					want = c.files
				}
				h := home(t, c.config)
				_, err := r.Resolve(t.Context(), h, "h", "", "")
				if name == "huge" && r.Program == "" {
					return // the result depends on the version of ssh
				}
				if want == "" {
					if err != nil {
						t.Error(err)
					}
					return
				}
				e, ok := errors.AsType[*sshconfig.Error](err)
				if !ok || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
					t.Fatalf("error %v, want %q", err, want)
				}
				if e.Hint == "" {
					t.Errorf("no hint: %v", err)
				}
			})
		})
	}
}

// Names that look like options or contain shell syntax are rejected before any program runs.
func TestHostileNames(t *testing.T) {
	t.Parallel()
	dir := home(t, "ProxyCommand touch "+filepath.Join(t.TempDir(), "x")+" %h\n")
	both(t, func(t *testing.T, r sshconfig.Resolver) {
		for _, name := range []string{"-oProxyCommand=x", "a b", "a;b", "$(x)", "a`b`", "a\nb", "", "a'b", "fe80::1%$(x)", strings.Repeat("a", 2000)} {
			if _, err := r.Resolve(t.Context(), dir, name, "", ""); err == nil {
				t.Errorf("host %q: no error", name)
			}
			if name != "" {
				if _, err := r.Resolve(t.Context(), dir, "h", name, ""); err == nil {
					t.Errorf("user %q: no error", name)
				}
			}
		}
	})
}

// fake returns a Resolver that runs a shell script instead of ssh.
func fake(t *testing.T, script string) sshconfig.Resolver {
	t.Helper()
	name := filepath.Join(t.TempDir(), "ssh")
	if err := gattest.WriteProgram(name, []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return sshconfig.Resolver{Program: name}
}

// A Match exec command that hangs is killed after the timeout, with its child processes.
func TestMatchExecHangs(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip("ssh is not installed")
	}
	fifo := filepath.Join(t.TempDir(), "fifo")
	if out, err := exec.Command("mkfifo", fifo).CombinedOutput(); err != nil {
		t.Skipf("mkfifo: %v: %s", err, out)
	}
	// The command holds the FIFO open until it exits.
	h := home(t, fmt.Sprintf("Match exec \"exec 3>%s; sleep 1000\"\n  User x\n", fifo))
	gone := make(chan error, 1)
	go func() {
		_, err := os.ReadFile(fifo)
		gone <- err
	}()
	_, err = sshconfig.Resolver{Program: program, Limit: 2 * time.Second}.Resolve(t.Context(), h, "h", "", "")
	if err == nil || !strings.Contains(err.Error(), " 2s") {
		t.Errorf("error %v", err)
	}
	if e, ok := errors.AsType[*sshconfig.Error](err); !ok || !strings.Contains(e.Hint, "-G h") {
		t.Errorf("error %#v", err)
	}
	select {
	case err := <-gone:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("the Match exec command still runs after Resolve returned")
	}
}

func TestUnusualSSHPrograms(t *testing.T) {
	t.Parallel()
	dir := home(t, "User configured\n")
	t.Run("too old", func(t *testing.T) {
		t.Parallel()
		for _, message := range []string{"unknown option -- G", "ssh: illegal option -- G", "WARNING: Ignoring unknown argument '-G'", "Usage: ssh [options] [user@]host"} {
			h, err := fake(t, `echo "`+message+`" >&2; exit 255`).Resolve(t.Context(), dir, "h", "", "")
			if err != nil || h.User != "configured" || !strings.HasSuffix(h.Source, "config") {
				t.Errorf("%s: got %+v, %v", message, h, err)
			}
		}
	})
	t.Run("too much output", func(t *testing.T) {
		t.Parallel()
		if _, err := fake(t, `head -c 3000000 /dev/zero; exit 0`).Resolve(t.Context(), dir, "h", "", ""); err == nil || !strings.Contains(err.Error(), "1048576") {
			t.Errorf("error %v", err)
		}
	})
	t.Run("prints nonsense", func(t *testing.T) {
		t.Parallel()
		h, err := fake(t, `printf '\n\n \000\nport\nhostname x\nidentityfile\n'`).Resolve(t.Context(), dir, "h", "", "")
		if err != nil || h.HostName != "x" || h.Port != "22" {
			t.Errorf("got %+v, %v", h, err)
		}
		h, err = fake(t, `echo Welcome to this host`).Resolve(t.Context(), dir, "h", "", "")
		if err != nil || h.HostName != "h" || h.User != "configured" || !strings.HasSuffix(h.Source, "config") {
			t.Errorf("got %+v, %v", h, err)
		}
		if _, err := fake(t, `echo hostname h; echo port 99999`).Resolve(t.Context(), dir, "h", "", ""); err == nil || !strings.Contains(err.Error(), "99999") {
			t.Errorf("error %v", err)
		}
		if _, err := fake(t, `echo hostname h; echo connecttimeout soon`).Resolve(t.Context(), dir, "h", "", ""); err == nil || !strings.Contains(err.Error(), "soon") {
			t.Errorf("error %v", err)
		}
	})
	t.Run("fails silently", func(t *testing.T) {
		t.Parallel()
		if _, err := fake(t, `exit 3`).Resolve(t.Context(), dir, "h", "", ""); err == nil || !strings.Contains(err.Error(), "exit status 3") {
			t.Errorf("error %v", err)
		}
	})
	t.Run("cancelled", func(t *testing.T) {
		t.Parallel()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := fake(t, `exec sleep 1000`).Resolve(ctx, dir, "h", "", ""); !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}
	})
	t.Run("arguments", func(t *testing.T) {
		t.Parallel()
		h, err := fake(t, `echo hostname h; echo "user $*"`).Resolve(t.Context(), dir, "h", "u", "7")
		if want := "-G -T -o ControlPath=%C -F " + filepath.Join(dir, ".ssh", "config") + " -l u -p 7 -- h"; err != nil || h.User != want {
			t.Errorf("ssh got the arguments %q, want %q (%v)", h.User, want, err)
		}
	})
}

func TestConnectTimeout(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"5": 5 * time.Second, "1m30s": 90 * time.Second, "2h": 2 * time.Hour, "none": 0} {
		h, err := sshconfig.Resolver{Program: "none"}.Resolve(t.Context(), home(t, "ConnectTimeout "+text+"\n"), "h", "", "")
		if err != nil || h.ConnectTimeout != want {
			t.Errorf("%s: %v, %v", text, h.ConnectTimeout, err)
		}
	}
	for _, text := range []string{"x", "5x", "m", "1m3", "99999999999999999999", "-5"} {
		if h, err := (sshconfig.Resolver{Program: "none"}).Resolve(t.Context(), home(t, "ConnectTimeout "+text+"\n"), "h", "", ""); err == nil {
			t.Errorf("%s: %v and no error", text, h.ConnectTimeout)
		}
	}
}

// Newer versions of ssh print names that the installed one may not know.
func TestOutputOfOtherVersions(t *testing.T) {
	t.Parallel()
	h, err := sshconfig.Parsed([]byte(`identityfile ~/.ssh/id_mldsa44_ed25519
identityfile ~/.ssh/id_future
identityfile ~/.ssh/id_ecdsa
identityfile ~/.ssh/id_ed25519
identityfile ~/.ssh/id_rsa
revokedhostkeys /etc/one /etc/another one
pubkeyacceptedkeytypes ssh-ed25519
`), "/home/me", "h")
	if err != nil {
		t.Fatal(err)
	}

	if !h.DefaultIdentities || !sshconfig.IsDefaultIdentity(h.IdentityFiles[0]) {
		t.Errorf("%q do not count as default keys", h.IdentityFiles)
	}
	if diff := cmp.Diff([]string{"/etc/one", "/etc/another one"}, h.RevokedHostKeys); diff != "" {
		t.Errorf("RevokedHostKeys (-want +got):\n%s", diff)
	}
	if h.Allows("pubkeyacceptedalgorithms", "rsa-sha2-256", true) {
		t.Error("the former name of PubkeyAcceptedAlgorithms is ignored")
	}
}

// The reader refuses what it cannot evaluate, in the blocks that apply.
func TestReaderRefuses(t *testing.T) {
	t.Parallel()
	r := sshconfig.Resolver{Program: "none"}
	for _, line := range []string{"RefuseConnection retired", "Include config", "Include %h.conf", "Include ~root/config"} {
		dir := home(t, "Host h\n"+line+"\n")
		if _, err := r.Resolve(t.Context(), dir, "h", "", ""); err == nil {
			t.Errorf("%s: no error", line)
		}
		if _, err := r.Resolve(t.Context(), dir, "other", "", ""); err != nil {
			t.Errorf("%s, for another host: %v", line, err)
		}
	}
}

func TestPostQuantumExchangeIsAllowedByDefault(t *testing.T) {
	t.Parallel()
	both(t, func(t *testing.T, r sshconfig.Resolver) {
		for config, want := range map[string]bool{"": true, "KexAlgorithms ^ecdh-sha2-nistp256\n": true, "KexAlgorithms curve25519-sha256\n": false} {
			h, err := r.Resolve(t.Context(), home(t, config), "h", "", "")
			if got := h.Allows("kexalgorithms", "mlkem768x25519-sha256", true); err != nil || got != want {
				t.Errorf("%q: got %v, %v; want %v", config, got, err, want)
			}
		}
	})
}

// The files have the structure and the lines that these systems install, or that their users commonly write.
func TestUsualConfigurations(t *testing.T) {
	t.Parallel()
	const include = "Include DIR/conf.d/*\n"
	for name, files := range map[string]map[string]string{
		"Debian": {"config": include + "Host *\n    SendEnv LANG LC_*\n    HashKnownHosts yes\n    GSSAPIAuthentication yes\nUser me\n"},
		"Red Hat": {
			"config":                include,
			"conf.d/50-redhat.conf": "Match final all\n\tInclude DIR/policy\n\tGSSAPIAuthentication yes\n",
			"policy":                "Ciphers aes256-gcm@openssh.com,aes256-ctr\nUser me\n",
		},
		"macOS": {
			"config":           include + "Host *\n  IgnoreUnknown UseKeychain\n  UseKeychain yes\n  AddKeysToAgent yes\n  User me\n",
			"conf.d/.DS_Store": "\x00\x01Bud1\n",
			"conf.d/old/a":     "User other\n",
		},
		"Windows":                {"config": "Host h\r\n  IdentityFile \"C:\\Users\\A B\\.ssh\\key\"\r\n  ProxyCommand C:\\Windows\\ssh.exe -W %h:%p gate\r\n  User me\r\n"},
		"probe for another host": {"config": "Match host cluster !exec \"nc -z %h 22\"\n  ProxyJump gate\nHost *\n  User me\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := home(t, "")
			own := filepath.Join(dir, ".ssh")
			for name, text := range files {
				if err := os.MkdirAll(filepath.Dir(filepath.Join(own, name)), 0o700); err != nil {
					t.Fatal(err)
				}
				write(t, filepath.Join(own, name), strings.ReplaceAll(text, "DIR", own))
			}

			both(t, func(t *testing.T, r sshconfig.Resolver) {
				h, err := r.Resolve(t.Context(), dir, "h", "", "")
				if err != nil || h.User != "me" {
					t.Errorf("got the user %q and the error %v, want me", h.User, err)
				}
			})
		})
	}
}
