package results

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// holderAt is a [Holders] whose nodes are all at one place.
type holderAt struct {
	Holders
	where Location
}

func (h holderAt) Locate(context.Context, wire.NodeID) (Location, error) { return h.where, nil }

// linkInputs returns the directory and the set of a worker that has returned a link to each of the targets, under the
// target's index as a letter.
func linkInputs(t *testing.T, cfg Config, common Inputs, targets []string) (string, *ResultSet) {
	t.Helper()
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()

	files := new(staging.Arrived)
	for i, target := range targets {
		name := string(rune('a' + i))
		if filepath.IsAbs(target) {
			files.Skipped = append(files.Skipped, staging.Skipped{Name: name, Reason: wire.AbsentLink, Detail: target})
			continue
		}
		if err := root.Symlink(target, name); err != nil {
			t.Fatal(err)
		}
		files.Loose = append(files.Loose, staging.LooseLink{Name: name, End: target})
	}

	journal, err := record.OpenJournal(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()
	cfg.Events = record.NewEmitter("run", journal, nil)
	defer cfg.Events.Close()
	o := &Outputs{cfg: cfg}
	o.SetCommonInputs(func() Inputs { return common })
	set := &ResultSet{isWithheld: func(string) bool { return false }}
	if err := o.LinkInputs(t.Context(), set, files, root, func(string) (Program, bool) { return Program{}, true }); err != nil {
		t.Fatal(err)
	}
	return dir, set
}

// A link from a site or a sandbox leads only to plain data that was sent.
func TestLinksToLocalInputs(t *testing.T) {
	skip.UnlessShell(t)
	project, err := staging.RealPath(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	script := `cd "$0"; mkdir data code mixed leaky; touch data/a code/sim.py mixed/a mixed/later later .settings
		echo '-----BEGIN OPENSSH PRIVATE KEY-----' >id_rsa
		echo '#!/bin/sh' >tool; ln -s ../later leaky/l; ln -s later indirect`
	if err := exec.CommandContext(t.Context(), "sh", "-ec", script, project).Run(); err != nil {
		t.Fatal(err)
	}
	wasSent := func(name string) bool { return filepath.Base(name) != "later" }
	common := Inputs{Local: staging.NewOriginals([]staging.Input{{Src: project, Dst: "."}}, nil, wasSent)}

	plain := []string{"data", "data/a", "mixed/a"}
	sensitive := []string{"code", "code/sim.py", "tool", ".settings", "id_rsa"}
	targets := slices.Concat(plain, sensitive, []string{"later", "mixed", "leaky", "leaky/l", "indirect", "missing"})
	for name, c := range map[string]struct {
		cfg  Config
		want []string
	}{
		"local":    {Config{Holders: holderAt{where: Location{Local: true}}}, slices.Concat(plain, sensitive)},
		"sandbox":  {Config{Holders: holderAt{where: Location{Local: true}}, Sandboxed: true}, plain},
		"site":     {Config{Holders: holderAt{}}, plain},
		"in place": {Config{Holders: holderAt{}, InPlace: true}, nil},
	} {
		dir, _ := linkInputs(t, c.cfg, common, targets)
		for i, target := range targets {
			want := target
			if slices.Contains(c.want, target) {
				want = filepath.Join(project, target)
			}
			if got, _ := os.Readlink(filepath.Join(dir, string(rune('a'+i)))); got != want {
				t.Errorf("%s: the link to %s leads to %s, want %s", name, target, got, want)
			}
		}
	}
}

// Other sites and sandboxes may link only to the files that they were given one by one.
func TestLinksToInputsAtSite(t *testing.T) {
	skip.UnlessShell(t)
	common := Inputs{AtSite: []SiteInput{
		{Site: "das", Src: "/data/a.fq", Path: "das/data/a.fq", IsFile: true},
		{Site: "das", Src: "/data/ref", Path: "ref"},
		{Site: "lab", Src: "/lab/b.fq", Path: "b.fq", IsFile: true},
	}}
	targets := []string{"das/data/a.fq", "/data/a.fq", "ref", "ref/genome", "/data/ref/genome", "/data/ref/../key", "/data/ref2", "b.fq", "/etc/passwd"}
	files := []string{"/data/a.fq", "/data/a.fq"}
	all := slices.Concat(files, []string{"/data/ref", "/data/ref/genome", "/data/ref/genome"})

	for _, c := range []struct {
		holder    string
		sandboxed bool
		want      []string
	}{{"das", false, all}, {"das", true, files}, {"lab", false, files}} {
		cfg := Config{
			Site:      &SiteDir{cfg: SiteConfig{Path: sites.Path{Site: "das", Path: "/out"}}},
			Holders:   holderAt{where: Location{Site: &sites.Site{Name: c.holder}}},
			Sandboxed: c.sandboxed,
		}
		_, set := linkInputs(t, cfg, common, targets)

		var got []string
		for _, link := range set.links {
			got = append(got, string(link.Target))
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("from site %s, in a sandbox %t: the hub links to %q, want %q", c.holder, c.sandboxed, got, c.want)
		}
	}
}
