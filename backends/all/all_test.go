package all_test

import (
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestSchemes(t *testing.T) {
	t.Parallel()
	var schemes []string
	for _, b := range all.Registry() {
		for _, s := range b.Schemes() {
			if slices.Contains(schemes, s) {
				t.Errorf("two backends serve %s", s)
			}
			schemes = append(schemes, s)
			if s == "unicore" {
				if !gat.KindOf(b).ShellByJob {
					t.Error("unicore: ShellByJob = false, want true")
				}
				continue
			}
			if s == "arc" || s == "gram" || s == "k8s" { // schedulers without a shell
				if !gat.KindOf(b).NoShell {
					t.Errorf("%s: NoShell = false, want true", s)
				}
				continue
			}
			u := &url.URL{Scheme: s}
			if strings.HasSuffix(s, "ssh") {
				u = &url.URL{Scheme: s, User: url.User("me"), Host: "head:2222"}
				if err := b.Check(&url.URL{Scheme: s}); err == nil {
					t.Errorf("%s accepted a URL without a host", s)
				}
			}
			if s == "ec2" {
				u.Host = "eu-west-1"
			}
			if err := b.Check(u); err != nil {
				t.Errorf("check %s: %v", u, err)
			}
			queue, _, queued := strings.Cut(s, "+")
			if !queued {
				queue = ""
			}
			want := gat.Kind{Here: strings.HasSuffix(s, "local"), Queue: queue, MakesHosts: s == "ec2"}
			want.PublicScripts = queue == "oar"
			want.ReadableSpool = queue == "sge"
			want.TimeRanges = queue == "slurm"
			if got := gat.KindOf(b); got != want {
				t.Errorf("KindOf(%s) = %+v, want %+v", s, got, want)
			}
			_, renders := b.(gat.Renderer)
			if queued != renders {
				t.Errorf("%s implements Renderer: %v; want true only for schedulers", s, renders)
			}
		}
	}
	slices.Sort(schemes)
	want := []string{"arc", "ec2", "gram", "k8s", "local", "openssh"}
	for _, dialect := range []string{"condor", "oar", "pbs", "prun", "sge", "slurm"} {
		want = append(want, dialect+"+local", dialect+"+openssh", dialect+"+ssh")
	}
	want = append(want, "ssh", "unicore")
	slices.Sort(want)
	if !slices.Equal(schemes, want) {
		t.Errorf("schemes are %q, want %q", schemes, want)
	}
}

// A custom dialect is available over the same shells as the built-in ones.
func TestCustom(t *testing.T) {
	t.Parallel()
	cfg := gat.CustomDialect{Name: "lsf", Submit: "bsub < {script}", Status: "bjobs -u {user}", Cancel: "bkill {ids}", ID: "<([0-9]+)>",
		Job: `^(?P<id>[0-9]+) (?P<state>[A-Z]+)`, States: map[string]string{"PEND": "queued"}}
	backends, err := all.Custom(all.Registry(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var schemes []string
	for _, b := range backends {
		schemes = append(schemes, b.Schemes()...)
	}
	if want := []string{"lsf+local", "lsf+ssh", "lsf+openssh"}; !slices.Equal(schemes, want) {
		t.Errorf("schemes are %q, want %q", schemes, want)
	}
	cfg.Job = "("
	_, err = all.Custom(all.Registry(), cfg)
	if e, ok := errors.AsType[*gat.DialectError](err); !ok || e.Key != "job" {
		t.Errorf("invalid pattern: got %v, want a DialectError for the key job", err)
	}
}

// A plugin can serve as the shell of a scheduler.
func TestProgram(t *testing.T) {
	skip.UnlessShell(t)
	dir, err := filepath.Abs(filepath.Join("..", "..", "examples", "backend"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	for scheme, want := range map[string]bool{"here": true, "slurm+here": true, "sulrm+here": false, "there": false, "slurm+there": false} {
		b, ok := all.Program(all.Registry(), scheme)
		if ok != want || (ok && !slices.Equal(b.Schemes(), []string{scheme})) {
			t.Errorf("Program(%q) = %v, %v; want found = %v", scheme, b, ok, want)
		}
	}
}
