package check_test

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/check"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// queued is a backend for this machine with a scheduler that can only describe itself.
type queued struct {
	gat.Backend
	info gat.QueueInfo
	err  error
}

func (q queued) Schemes() []string { return []string{"q+local"} }

func (q queued) Kind() gat.Kind { return gat.Kind{Here: true, Queue: "q"} }

func (q queued) Check(*url.URL) error { return nil }

func (q queued) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	t.URL = &url.URL{Scheme: "local"}
	l, err := q.Backend.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return queuedLogin{l, l.(gat.Runner), q}, nil
}

type queuedLogin struct {
	gat.Login
	gat.Runner
	q queued
}

func (l queuedLogin) Describe(context.Context) (gat.QueueInfo, error) { return l.q.info, l.q.err }

// isolate gives a test its own home and temporary directories, and checks that both are empty at its end.
func isolate(t *testing.T) (home string) {
	t.Helper()
	skip.UnlessShell(t)
	home = t.TempDir()
	tmp := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("TMPDIR", tmp)
	t.Cleanup(func() {
		for _, dir := range []string{home, tmp} {
			entries, err := os.ReadDir(dir)
			if err != nil || len(entries) > 0 {
				t.Errorf("files remain in %s: %v, %v", dir, entries, err)
			}
		}
	})
	return home
}

func TestCheckSites(t *testing.T) {
	isolate(t)
	jdk := t.TempDir()
	writeFile(t, filepath.Join(jdk, "release"), "JAVA_VERSION=\"21.0.4\"\n", 0o600)
	if err := os.Mkdir(filepath.Join(jdk, "bin"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(jdk, "bin", "java"), "#!/bin/sh\n", 0o700)
	here := []*url.URL{{Scheme: "local"}}
	shut := t.TempDir()
	if err := os.Chmod(shut, 0o777); err != nil { // other users could rename its files
		t.Fatal(err)
	}
	got := check.Sites(t.Context(), []*sites.Site{
		{Name: "good", URLs: here, Kind: gat.Kind{Here: true}, Setup: []string{"export JAVA_HOME=" + jdk}},
		{Name: "full", URLs: here, Kind: gat.Kind{Here: true}, Scratch: shut},
		{Name: "setup", URLs: here, Kind: gat.Kind{Here: true}, Setup: []string{"echo one", "echo no such module >&2; false", "echo three"}},
		{Name: "nowhere", URLs: []*url.URL{{Scheme: "nothing"}}},
	}, check.Options{Access: sites.Access{Backends: []gat.Backend{local.Backend{}}}})
	var names []string
	for _, c := range got {
		names = append(names, c.Site)
	}
	if want := []string{"good", "full", "setup", "nowhere"}; !slices.Equal(names, want) {
		t.Fatalf("sites %v, want %v", names, want)
	}
	good := got[0]
	if !good.Usable || len(good.Problems) > 0 {
		t.Errorf("the good site is not usable: %q", good.Problems)
	}
	if good.URL != "local:" || good.Platform == "" || good.Cores < 1 || good.Free < 1 || good.Scratch != filepath.Join(os.Getenv("TMPDIR"), "zorilla-"+ownID()) {
		t.Errorf("unexpected facts about the good site: %+v", good)
	}
	if len(good.Java) == 0 || good.Java[0].Version != "21.0.4" {
		t.Errorf("Java = %v, want the runtime from the setup line first", good.Java)
	}
	for i, want := range []string{1: shut, 2: "no such module", 3: `"nothing"`} {
		if want != "" && (got[i].Usable || !strings.Contains(got[i].Problems.String(), want)) {
			t.Errorf("site %s: usable %v, wrong %q; want %q", got[i].Site, got[i].Usable, got[i].Problems, want)
		}
	}
}

// The check lists the environment modules that provide Java.
func TestCheckSitesModules(t *testing.T) {
	isolate(t)
	modules := t.TempDir()
	if err := os.Mkdir(filepath.Join(modules, "init"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(modules, "init", "sh"), "module() { printf '/opt/modules:\\ngcc/13\\njava/17(default)\\nopenjdk/21\\n' >&2; }\n", 0o600)
	t.Setenv("MODULESHOME", modules)
	t.Setenv("LMOD_PKG", "")
	got := check.Sites(t.Context(), []*sites.Site{{Name: "a", URLs: []*url.URL{{Scheme: "local"}}, Kind: gat.Kind{Here: true}}},
		check.Options{Access: sites.Access{Backends: []gat.Backend{local.Backend{}}}})[0]
	if want := []string{"java/17", "openjdk/21"}; !slices.Equal(got.JavaModules, want) || !got.Usable {
		t.Errorf("modules %q, usable %v; want %q", got.JavaModules, got.Usable, want)
	}
}

func TestCheckSitesQueue(t *testing.T) {
	home := isolate(t)
	info := gat.QueueInfo{Scheduler: "Slurm", Version: "22.05.8", Accounts: []string{"physics", "chem"}, Queues: []gat.QueueState{
		{Name: "short", Default: true, MaxWalltime: time.Hour, Nodes: 4, FreeSlots: 12, Slots: 64, State: "up", Usable: true},
		{Name: "long", Nodes: 2, Slots: 32, State: "up", Why: "group staff only"},
	}, Notes: []string{"a note from the backend"}}
	shut := info
	shut.Queues = []gat.QueueState{{Name: "long", State: "down"}}
	strict := info
	strict.AccountNeeded = true
	for _, tt := range []struct {
		name  string
		site  sites.Site
		info  gat.QueueInfo
		err   error
		wrong string // data that the problem must contain; empty if the site is usable
		note  string
	}{
		{"default queue", sites.Site{}, info, nil, "", "1h"},
		{"note of the backend", sites.Site{}, info, nil, "", "a note from the backend"},
		{"no shared directory", sites.Site{Walltime: time.Hour}, info, nil, "", "SHA-256"},
		{"home directory", sites.Site{}, info, nil, "", home},
		{"shared", sites.Site{Shared: home}, info, nil, "", home},
		{"missing shared directory", sites.Site{Shared: "/nonexistent"}, info, nil, "/nonexistent", ""},
		{"typo", sites.Site{Queue: "shrot"}, info, nil, "big.queue=short", ""},
		{"several queues", sites.Site{Queue: "short,long"}, info, nil, "", ""},
		{"closed queue", sites.Site{Queue: "long"}, info, nil, "group staff only", ""},
		{"no usable queue", sites.Site{}, shut, nil, " ", ""},
		{"too long", sites.Site{Walltime: 2 * time.Hour}, info, nil, "big.walltime=1h", ""},
		{"too many nodes", sites.Site{Shape: gat.Multi, Pilots: 5}, info, nil, "big.pilots=4", ""},
		{"no account", sites.Site{}, strict, nil, "--set big.account=", ""},
		{"account", sites.Site{Account: "chem"}, strict, nil, "", ""},
		{"account of another user", sites.Site{Account: "math"}, strict, nil, "physics, chem", ""},
		{"scheduler down", sites.Site{}, info, errors.New("slurm_load_partitions: Unable to contact slurm controller"), "Unable to contact slurm controller", ""},
		{"scheduler without a description", sites.Site{}, info, gat.ErrCannot, "", "--deep"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel() // each check measures the host's load for a second
			site := tt.site
			site.Kind = queued{}.Kind()
			site.Name = "big"
			site.URLs = []*url.URL{{Scheme: "q+local"}}
			got := check.Sites(t.Context(), []*sites.Site{&site}, check.Options{
				Access: sites.Access{Backends: []gat.Backend{queued{local.Backend{}, tt.info, tt.err}}}})[0]
			if got.Usable != (tt.wrong == "") || !strings.Contains(got.Problems.String(), tt.wrong) {
				t.Errorf("usable %v, wrong %q; want %q", got.Usable, got.Problems, tt.wrong)
			}
			if !strings.Contains(got.Notes.String(), tt.note) {
				t.Errorf("notes %q, want %q", got.Notes, tt.note)
			}
			golden.Check(t, "problems", got.Problems.String())
			if tt.err != nil {
				return
			}
			var names []string
			for _, q := range got.Queue.Queues {
				names = append(names, q.Name)
			}
			if diff := cmp.Diff(queueNames(tt.info), names); diff != "" || got.Queue.Scheduler != "Slurm" {
				t.Errorf("queue %+v", got.Queue)
			}
		})
	}
}

// Check and plan detect a request that a scheduler cannot fulfill before anything is submitted. Pilots
// without a hub are reached through a command inside their job, and PBS cannot run such commands.
func TestUnsupportedRequestIsDetectedEarly(t *testing.T) {
	t.Parallel()
	backends := []gat.Backend{batch.New(pbs.Dialect(), local.Backend{})}
	site := &sites.Site{Name: "big", URLs: []*url.URL{{Scheme: "pbs+local"}}, Kind: gat.KindOf(backends[0]), NoHub: true}
	const want = "hub=auto"
	if c := check.Sites(t.Context(), []*sites.Site{site}, check.Options{Access: sites.Access{Backends: backends}})[0]; c.Usable || !strings.Contains(c.Problems.String(), want) {
		t.Errorf("usable %v, wrong %q; want %q", c.Usable, c.Problems, want)
	}
	app := filepath.Join(t.TempDir(), "app")
	writeFile(t, app, "#!/bin/sh\n", 0o700)
	if _, err := runner.PlanRun(t.Context(), runner.Config{Sites: []*sites.Site{site}, Access: sites.Access{Backends: backends}}, workload.Job{App: app, Workers: 1}, runner.Options{}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("PlanRun error = %v, want one with %q", err, want)
	}
}

func queueNames(info gat.QueueInfo) (names []string) {
	for _, q := range info.Queues {
		names = append(names, q.Name)
	}
	return names
}

func ownID() string { return strconv.Itoa(os.Getuid()) }

func writeFile(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}
