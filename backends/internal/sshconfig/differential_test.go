//go:build unix

package sshconfig_test

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
)

// settings has the values from which configurations are generated. DIR stands for the home directory.
var settings = [][]string{
	{"HostName", "%h.Example.org", "gate", "login.example.org"},
	{"User", "bob", "Ann", `"eve"`, "none"},
	{"Port", "22", "2222"},
	{"AddressFamily", "inet", "inet6", "any"},
	{"HostKeyAlias", "Cluster", "none"},
	{"ProxyJump", "gate2", "%r@gate2", "%r@a:2200,b.%h", "%n-jump", "ssh://me@gate2:2200"},
	{"ProxyCommand", "nc %h %p # %r", `sh -c "nc '%n' 22"`, "none"},
	{"IdentityFile", "DIR/a", `"DIR/b c"`, "'DIR/%h#%r'", `DIR/d\ e`, "none"},
	{"CertificateFile", "DIR/a-cert.pub", "DIR/%k-cert.pub"},
	{"IdentitiesOnly", "yes", "no", "True"},
	{"IdentityAgent", "none", "SSH_AUTH_SOCK", "$NO_SUCH_VARIABLE", "$PATH", "DIR/agent-%r"},
	{"UserKnownHostsFile", "none", "DIR/k1 DIR/k2", `"DIR/k 3"`, "DIR/%k-%p-100%%"},
	{"GlobalKnownHostsFile", "/dev/null", "DIR/%h DIR/g"},
	{"RevokedHostKeys", "DIR/revoked", `"DIR/revoked keys"`, "none"},
	{"StrictHostKeyChecking", "yes", "no", "off", "ask", "accept-new"},
	{"HashKnownHosts", "yes", "no"},
	{"ConnectTimeout", "7", "1m30s"},
	{"BatchMode", "yes", "no"},
	{"CheckHostIP", "yes", "no"},
	{"PasswordAuthentication", "yes", "no", "False"},
	{"PubkeyAuthentication", "yes", "no"},
	{"KbdInteractiveAuthentication", "yes", "no"},
	{"ChallengeResponseAuthentication", "yes", "no"},
	{"PreferredAuthentications", "publickey", "password,publickey"},
	{"BindAddress", "192.0.2.1"},
	{"KnownHostsCommand", `/bin/echo "%H  a" # b`, "none"},
	{"Ciphers", "aes256-ctr", "-aes*-ctr", "+aes128-cbc", "^aes128-cbc,aes256-ctr"},
	{"MACs", "hmac-sha2-512", "-*sha2-256*"},
	{"KexAlgorithms", "curve25519-sha256", "-ecdh-*"},
	{"HostKeyAlgorithms", "ssh-ed25519", "-ssh-ed25519*", "rsa-*,ssh-ed25519"},
	{"PubkeyAcceptedKeyTypes", "ssh-ed25519", "-rsa-*"},
	{"CASignatureAlgorithms", "ssh-ed25519", "-ssh-ed25519"},
}

var conditions = []string{
	"Host *", "Host lab", "Host Lab node?", "Host node* !node1", "Host l?b?", "Host a,lab", `Host "lab" gate`, "Host *.example.org",
	"Match all", "Match host gate,LAB", "Match host *.example.org", "Match originalhost node*,!node1", "Match !host lab",
	"Match user bob", "Match host lab,node* user bob,me", "Match !user Ann originalhost *", "Match localuser *", "Match !localuser *",
	"Match final all", "Match final host gate,lab", "Match canonical", "Match host other exec false",
}

func pick(r *rand.Rand, list ...string) string { return list[r.IntN(len(list))] }

// generate returns a configuration, which may include the files that match the pattern include.
func generate(r *rand.Rand, dir, include string) string {
	var b strings.Builder
	for range r.IntN(40) {
		s := settings[r.IntN(len(settings))]
		keyword := pick(r, s[0], strings.ToLower(s[0]))
		line := keyword + pick(r, " ", "=", " = ", "\t") + strings.ReplaceAll(pick(r, s[1:]...), "DIR", dir)

		switch n := r.IntN(20); {
		case n < 4:
			line = pick(r, conditions...)
		case n == 4:
			line = pick(r, "", "# Host *")
		case n == 5 && include != "":
			line = "Include " + include
		case n == 6 && !strings.HasPrefix(s[0], "Proxy") && s[0] != "KnownHostsCommand":
			line += " # comment"
		}
		b.WriteString(pick(r, "", "  ", "\t") + line + pick(r, "\n", " \n", "\r\n"))
	}
	return b.String()
}

// restrictions returns what a host's settings mean for a login, beyond the fields of Host.
func restrictions(h sshconfig.Host) map[string]any {
	m := map[string]any{"batchmode": h.Enables("batchmode"), "checkhostip": h.Enables("checkhostip")}
	if h.Sets("knownhostscommand") {
		m["knownhostscommand"] = h.Value("knownhostscommand")
	}
	for _, keyword := range []string{"passwordauthentication", "pubkeyauthentication", "kbdinteractiveauthentication"} {
		m[keyword] = h.Disables(keyword)
	}
	for _, keyword := range []string{"preferredauthentications", "bindaddress"} {
		m[keyword] = h.Value(keyword)
	}

	keys := []string{"ssh-ed25519", "rsa-sha2-512"}
	for keyword, algorithms := range map[string][]string{
		"ciphers":                  {"aes256-ctr", "aes128-gcm@openssh.com", "aes128-cbc"},
		"macs":                     {"hmac-sha2-256", "hmac-sha2-512"},
		"kexalgorithms":            {"curve25519-sha256", "ecdh-sha2-nistp256"},
		"hostkeyalgorithms":        keys,
		"pubkeyacceptedalgorithms": keys,
		"casignaturealgorithms":    keys,
	} {
		for _, a := range algorithms {
			m[keyword+" "+a] = h.Allows(keyword, a, a != "aes128-cbc")
		}
	}
	return m
}

func installedSSH(t *testing.T) string {
	t.Helper()
	program, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip("ssh is not installed")
	}
	return program
}

// For generated configurations, the package's own reader gives the same result as ssh -G.
func TestReadingMatchesOpenSSH(t *testing.T) {
	t.Parallel()
	program := installedSSH(t)
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 0))
		dir := home(t, "")
		config := generate(r, dir, filepath.Join(dir, "*.conf"))
		included := generate(r, dir, "")
		write(t, filepath.Join(dir, ".ssh", "config"), config)
		write(t, filepath.Join(dir, "more.conf"), included)

		host := pick(r, "lab", "Lab", "node1", "node2", "labs")
		user := pick(r, "", "", "me")
		port := pick(r, "", "", "7")
		want, err := sshconfig.Resolver{Program: program}.Resolve(t.Context(), dir, host, user, port)
		got, ownErr := sshconfig.Resolver{Program: "none"}.Resolve(t.Context(), dir, host, user, port)
		input := fmt.Sprintf("seed %d, host %q, user %q, port %q\n%s\nincluded:\n%s", seed, host, user, port, config, included)
		if err != nil || ownErr != nil {
			t.Fatalf("errors %v and %v for %s", err, ownErr, input)
		}

		if want.DefaultIdentities { // they depend on the version
			want.IdentityFiles = got.IdentityFiles
		}
		want.Source = got.Source
		diff := cmp.Diff(want, got, cmpopts.IgnoreUnexported(sshconfig.Host{}), cmpopts.EquateEmpty())
		diff += cmp.Diff(restrictions(want), restrictions(got))
		if diff != "" {
			t.Fatalf("(-ssh +ours):\n%s\n%s", diff, input)
		}
	}
}

// ssh -G leaves the tokens in IdentityFile and ProxyJump, but expands those in ControlPath. The test therefore
// takes the expected values from ControlPath.
func TestTokensMatchOpenSSH(t *testing.T) {
	t.Parallel()
	program := installedSSH(t)
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		path := "/%%-%C-%h-%i-%k-%L-%l-%n-%p-%r-%u-${PATH}-end"
		jump := "%r@%n.%h:22,x%p"
		dir := home(t, "")
		config := filepath.Join(dir, ".ssh", "config")
		write(t, config, "IdentityFile "+path+"\nProxyJump "+jump+"\n"+generate(r, dir, ""))

		host := pick(r, "lab", "Lab", "node1")
		expand := func(text string) string {
			out, err := exec.CommandContext(t.Context(), program, "-G", "-T", "-F", config, "-o", "ControlPath="+text, host).Output()
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			_, rest, _ := strings.Cut(string(out), "\ncontrolpath ")
			value, _, _ := strings.Cut(rest, "\n")
			return value
		}

		h, err := sshconfig.Resolver{Program: program}.Resolve(t.Context(), dir, host, "", "")
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if want := filepath.Clean(expand(path)); h.IdentityFiles[0] != want {
			t.Errorf("seed %d: IdentityFile is %q, want %q", seed, h.IdentityFiles[0], want)
		}
		if want := strings.Split(expand(jump), ","); !slices.Equal(h.ProxyJump, want) {
			t.Errorf("seed %d: ProxyJump is %q, want %q", seed, h.ProxyJump, want)
		}
	}
}

// The results here are those of set_identity_agent and load_public_identity_files in OpenSSH's ssh.c, which run after the
// output of ssh -G.
func TestSettingsThatOpenSSHResolvesLater(t *testing.T) {
	t.Parallel()
	both(t, func(t *testing.T, r sshconfig.Resolver) {
		h, err := r.Resolve(t.Context(), home(t, "IdentityAgent $NO_SUCH_VARIABLE\nIdentityFile /key\nIdentityFile none\n"), "h", "", "")
		if err != nil || h.IdentityAgent != "none" || !slices.Equal(h.IdentityFiles, []string{"/key"}) {
			t.Errorf("got the agent %q, the keys %q and the error %v; want no agent and /key", h.IdentityAgent, h.IdentityFiles, err)
		}
	})
}
