//go:build linux

package openssh_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/openssh"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// A user is a fake user who answers prompts and records them.
type user struct {
	answers map[string]string // answers by a substring of the prompt
	err     error             // if set, returned instead of an answer

	mu       sync.Mutex
	asked    []string
	secret   []bool
	prompted int
}

func (u *user) ask(_ context.Context, site, question string, secret bool) (string, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.asked = append(u.asked, site+": "+question)
	u.secret = append(u.secret, secret)
	if u.err != nil {
		return "", u.err
	}
	for part, answer := range u.answers {
		if strings.Contains(question, part) {
			return answer, nil
		}
	}
	return "", errors.New("unexpected prompt")
}

// at returns a copy of the target whose prompts go to u.
func (u *user) at(to gat.Target) gat.Target {
	to.Ask = u.ask
	to.Prompted = func(context.Context) {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.prompted++
	}
	return to
}

// expect checks that the prompts contained parts, in order, and that Target.Prompted was called prompted
// times.
func (u *user) expect(t *testing.T, prompted int, parts ...string) {
	t.Helper()
	if len(u.asked) != len(parts) {
		t.Errorf("the user was asked %q, want %q", u.asked, parts)
		return
	}
	for i, part := range parts {
		if !strings.HasPrefix(u.asked[i], "test: ") || !strings.Contains(u.asked[i], part) {
			t.Errorf("question %d is %q, want %q", i, u.asked[i], part)
		}
	}
	if u.prompted != prompted {
		t.Errorf("Target.Prompted was called %d times, want %d", u.prompted, prompted)
	}
}

// locked writes a copy of the farm's key that is encrypted with passphrase, and returns its path.
func locked(t *testing.T, f *testbed.Farm, passphrase string) string {
	t.Helper()
	data, err := os.ReadFile(f.Key)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "locked")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("ssh-keygen", "-q", "-p", "-P", "", "-N", passphrase, "-f", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return path
}

func TestPassphrase(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	key := locked(t, f, "open sesame")
	b := client(t, f)
	to := target("mine", home(t, f, hostOf("mine", f.Bastion, "IdentityFile "+key, "IdentityFile none", "BatchMode no")))
	// The farm's unencrypted key must not be available.
	to.Home = isolatedHome(t, f, hostOf("mine", f.Bastion, "IdentityFile "+key))

	right := &user{answers: map[string]string{"passphrase": "open sesame"}}
	l := open(t, b, right.at(to))
	gattest.Output(t, l, "true")
	right.expect(t, 1, "Enter passphrase for key '"+key+"'")
	if how := l.(gat.Described).How(); !strings.HasPrefix(how, "publickey,") {
		t.Errorf("How() = %q, want the method publickey", how)
	}
	if !right.secret[0] {
		t.Error("the passphrase prompt is not marked as secret")
	}

	wrong := &user{answers: map[string]string{"passphrase": "open barley"}}
	gattest.Refused(t, b, wrong.at(to), gat.Denied, "Permission denied")
	wrong.expect(t, 3, "passphrase", "passphrase", "passphrase")

	gone := &user{err: errors.New("fake prompt failure")}
	gattest.Refused(t, b, gone.at(to), gat.Denied, gone.err.Error(), "passphrase")
	gone.expect(t, 0, "passphrase")

	gattest.Refused(t, b, to, gat.Denied, "Permission denied", "ssh mine")
	b.Self = ""
	none := &user{}
	gattest.Refused(t, b, none.at(to), gat.Denied, "Permission denied")
	none.expect(t, 0)
}

// isolatedHome creates a home directory with only the given ssh configuration and the farm's host keys.
func isolatedHome(t *testing.T, f *testbed.Farm, config ...string) string {
	t.Helper()
	dir := t.TempDir()
	own := filepath.Join(dir, ".ssh")
	if err := os.Mkdir(own, 0o700); err != nil {
		t.Fatal(err)
	}
	known, err := os.ReadFile(f.KnownHosts)
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(config, "\n") + "\nHost *\nIdentityAgent none\nIdentitiesOnly yes\nGlobalKnownHostsFile /dev/null\n"
	for name, data := range map[string]string{"config": text, "known_hosts": string(known)} {
		if err := os.WriteFile(filepath.Join(own, name), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestHostKey(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	b := client(t, f)
	config := hostOf("mine", f.Bastion, "IdentityFile "+f.Key)
	forget := func(dir string) gat.Target {
		if err := os.WriteFile(filepath.Join(dir, ".ssh", "known_hosts"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return target("mine", dir)
	}
	to := forget(isolatedHome(t, f, config))
	gattest.Refused(t, b, to, gat.Denied, "Host key verification failed", "ssh mine")
	no := &user{answers: map[string]string{"fingerprint": "no"}}
	gattest.Refused(t, b, no.at(to), gat.Denied, "Host key verification failed")
	no.expect(t, 0, "SHA256:")
	yes := &user{answers: map[string]string{"fingerprint": "yes"}}
	gattest.Output(t, open(t, b, yes.at(to)), "true")
	yes.expect(t, 0, "SHA256:")
	if yes.secret[0] {
		t.Error("the prompt for a host key is marked as secret")
	}
	// ssh has saved the key, so there is no second prompt.
	again := &user{}
	gattest.Output(t, open(t, b, again.at(to)), "true")
	again.expect(t, 0)

	changed := isolatedHome(t, f, config)
	public, err := os.ReadFile(f.Key + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	known := f.Bastion.Name + " " + string(public)
	if err := os.WriteFile(filepath.Join(changed, ".ssh", "known_hosts"), []byte(known), 0o600); err != nil {
		t.Fatal(err)
	}
	gattest.Refused(t, b, target("mine", changed), gat.Denied, "SHA256:", "ssh-keygen -f", "known_hosts")
	if err := os.WriteFile(filepath.Join(changed, ".ssh", "known_hosts"), []byte("@revoked * "+hostKey(t, f, f.Bastion)), 0o600); err != nil {
		t.Fatal(err)
	}
	err = gattest.Refused(t, b, target("mine", changed), gat.Denied)
	if !strings.Contains(strings.ToUpper(err.Error()), "REVOKED") { // OpenSSH versions differ in the case
		t.Errorf("got error %v, want ssh's message about a revoked key", err)
	}
}

// hostKey returns a host's public key from the farm's known_hosts file.
func hostKey(t *testing.T, f *testbed.Farm, h *testbed.Host) string {
	t.Helper()
	known, err := os.ReadFile(f.KnownHosts)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(known)) {
		if names, key, _ := strings.Cut(line, " "); strings.Contains(","+names+",", ","+h.Name+",") {
			return key
		}
	}
	t.Fatalf("%s is not in known_hosts", h.Name)
	return ""
}

// The user types one code for all operations of a login. A login through the user's own open master needs
// no code.
func TestSecondFactor(t *testing.T) {
	t.Parallel()
	odd := testbed.OddHosts(t, testbed.Factor{Code: "123456"}.Oddity("factor"), testbed.Factor{Code: "123456", Expired: true}.Oddity("expired"))
	f := &testbed.Farm{Net: odd.Net}
	b := client(t, f)
	host := odd.Host("factor")
	to := target("mine", isolatedHome(t, f, hostOf("mine", host, "IdentityFile "+f.Key)))

	right := &user{answers: map[string]string{"assword": "123456", "ode": "123456"}}
	l := open(t, b, right.at(to))
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() {
			if out, _, _ := gattest.Output(t, l, "echo", fmt.Sprint(i)); strings.TrimSpace(out) != fmt.Sprint(i) {
				t.Errorf("output %q", out)
			}
		})
	}
	wg.Wait()
	if len(right.asked) != 1 || right.prompted != 1 {
		t.Errorf("got the prompts %q and %d calls of Target.Prompted, want one of each", right.asked, right.prompted)
	}
	path, _ := openssh.Socket(l)
	opened := target("mine", isolatedHome(t, f, hostOf("mine", host, "IdentityFile "+f.Key, "ControlPath "+path)))
	silent := &user{}
	beside := open(t, b, silent.at(opened))
	gattest.Output(t, beside, "true")
	silent.expect(t, 1) // Target.Prompted is called, but there is no prompt
	beside.Close()
	gattest.Output(t, l, "true")
	if n, err := host.LoginCount(t.Context()); err != nil || n != 1 {
		t.Errorf("the server counted %d logins (%v), want 1", n, err)
	}

	wrong := &user{answers: map[string]string{"assword": "000000", "ode": "000000"}}
	gattest.Refused(t, b, wrong.at(to), gat.Denied, "Permission denied", "keyboard-interactive")
	gattest.Refused(t, b, to, gat.Denied, "ControlMaster")

	expired := target("mine", isolatedHome(t, f, hostOf("mine", odd.Host("expired"), "IdentityFile "+f.Key)))
	change := &user{answers: map[string]string{"assword": "123456", "ode": "123456"}}
	gattest.Refused(t, b, change.at(expired), gat.Denied, shell.HintExpired)
	if len(change.asked) != 1 {
		t.Errorf("the user was asked %q, want the code only", change.asked)
	}
}

// Cancelling a login cancels its open prompt.
func TestCancelWithdrawsPrompt(t *testing.T) {
	t.Parallel()
	f := testbed.Shared(t)
	key := locked(t, f, "open sesame")
	to := target("mine", isolatedHome(t, f, hostOf("mine", f.Bastion, "IdentityFile "+key)))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked := make(chan struct{})
	withdrawn := make(chan struct{})
	to.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
		close(asked)
		<-ctx.Done()
		close(withdrawn)
		return "", ctx.Err()
	}
	ended := make(chan error, 1)
	go func() {
		l, err := client(t, f).Open(ctx, to)
		if err == nil {
			l.Close()
		}
		ended <- err
	}()
	for _, step := range []chan struct{}{asked, withdrawn} {
		select {
		case <-step:
		case <-time.After(waitTimeout):
			t.Fatal("the prompt was not shown, or was not cancelled")
		}
		cancel()
	}
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}
