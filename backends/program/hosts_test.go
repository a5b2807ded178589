package program_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/program"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// What a program says of the hosts that it makes is enough to log in to them.
func TestHosts(t *testing.T) {
	example(t) // skips without Python
	farm, pool := testbed.Shared(t), t.TempDir()
	for i, h := range []*testbed.Host{farm.Plain, farm.Bastion, farm.NoForward} {
		key, err := h.Exec(t.Context(), "ssh-keyscan", "-t", "ed25519", "127.0.0.1")
		words := strings.Fields(string(key))
		if err != nil || len(words) < 3 {
			t.Fatalf("the key of %s: %q, %v", h.Name, key, err)
		}
		text := fmt.Sprintf(`{"address": "%s@%s:22", "key": %q}`, h.User, h.Addr, strings.Join(words[len(words)-2:], " "))
		if err := os.WriteFile(filepath.Join(pool, fmt.Sprint("free", i)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	key, err := os.ReadFile(farm.Key + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	lender, err := filepath.Abs("testdata/lender.py")
	if err != nil {
		t.Fatal(err)
	}
	open := func() gat.HostMaker { return siteOf(t, fmt.Sprintf("exec python3 '%s' '%s'", lender, pool)) }
	spec := gat.HostSpec{Group: "group", Count: 2, Key: strings.TrimSpace(string(key)), Resources: gat.Resources{Walltime: time.Hour}}
	gattest.TestHosts(t, open, spec, func(h gat.Host) (err error) {
		to := farm.Target(t, "ssh", farm.Plain)
		if to.URL, err = url.Parse("ssh://" + h.Address); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(to.Home, ".ssh", "known_hosts"), []byte(to.URL.Hostname()+" "+h.Key+"\n"), 0o600); err != nil {
			return err
		}
		l, err := ssh.Backend{Agent: "none"}.Open(t.Context(), to)
		if err != nil {
			return err
		}
		return l.Close()
	})
}

func TestWrongHosts(t *testing.T) {
	for host, want := range map[string]string{
		`{"id": "a"}`: "has no end",
		`{"id": "a", "until": 9, "address": "-oProxyCommand=x@h:22"}`:          "write USER@HOST:PORT",
		`{"id": "a", "until": 9, "address": "me@h:22"}`:                        "has the key",
		`{"id": "a", "until": 9, "address": "me@h:22", "key": "k AA\n* k BB"}`: "has the key",
	} {
		site := siteOf(t, `echo '{"version": 1, "can": ["hosts"]}'; read -r q; echo '{"id": 1}'; read -r q; printf '%s\n' '{"id": 2, "hosts": [`+host+`]}'; exec cat`)
		if _, err := site.Hosts(t.Context(), "group"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", host, err, want)
		}
	}
	if err := siteOf(t, "exit").MakeHosts(t.Context(), gat.HostSpec{Group: "group", Count: 1, Key: "k AA"}); gat.ClassOf(err) != gat.Invalid {
		t.Errorf("hosts without an end: error %v, want class invalid", err)
	}
}

// siteOf returns a site that a script serves.
func siteOf(t *testing.T, text string) *gat.Site {
	t.Helper()
	site, err := gat.NewSite(gat.SiteConfig{Name: "lab", URLs: []*url.URL{target.URL}, Retries: -1,
		Backends: []gat.Backend{program.Backend{Scheme: "test", Path: script(t, text)}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { site.Close() })
	return site
}
