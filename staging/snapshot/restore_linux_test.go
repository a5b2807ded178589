package snapshot_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// forge returns a version with the given files and contents. A content that starts with "->" is the target
// of a link.
func (p *program) forge(entries map[string]string) *snapshot.Version {
	v := snapshot.New(p.Store)
	for name, text := range entries {
		f := wire.File{Path: name, Mode: wire.ModeLink | 0o777}
		if target, ok := strings.CutPrefix(text, "->"); ok {
			f.Link = target
		} else {
			c := staging.ChunkOf([]byte(text))
			f.Mode = 0o600
			f.Size = int64(len(text))
			f.Chunks = []wire.Chunk{c}
			p.must(v.Put(c.Digest, []byte(text)))
		}
		v.Files = append(v.Files, snapshot.File{File: f})
	}
	p.must(v.Seal())
	return v
}

func TestRestoreHostileCheckpoint(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		p.Globs, _ = glob.ParseList([]string{"**"})
		outside := p.TempDir()
		p.write("job.sh", "mine")
		p.must(os.Mkdir("empty", 0o700))
		p.must(os.Symlink(outside, "shared"))
		p.must(os.Symlink("d", "alias"))
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()
		inputs := map[string]string{"job.sh": "theirs", "d/input": "->../state", "empty": "->d"}
		links := map[string]string{"absolute": "->" + outside, "d/up": "->../..", "through": "->shared/x", "round": "->d/top/..",
			"shared/file": "theirs", "alias/input": "theirs"}
		all := map[string]string{"state": "7", "d/last": "->../state", "d/top": "->..", "dangling": "->d/later"}
		maps.Copy(all, inputs)
		maps.Copy(all, links)
		r, err := c.Restore(p.Context(), p.forge(all), false)
		p.must(err)
		if want := slices.Sorted(maps.Keys(inputs)); !slices.Equal(r.Inputs, want) {
			p.Errorf("Restored.Inputs = %q, want %q", r.Inputs, want)
		}
		slices.Sort(r.Links)
		if want := slices.Sorted(maps.Keys(links)); !slices.Equal(r.Links, want) {
			p.Errorf("Restored.Links = %q, want %q", r.Links, want)
		}
		_, err = c.RollBack(p.Context())
		p.must(err)
		for name, want := range map[string]string{"job.sh": "mine", "d/input": "unchanged", "d/last": "7"} {
			if got, _ := os.ReadFile(name); string(got) != want {
				p.Errorf("%s has %q, want %q", name, got, want)
			}
		}
		for _, name := range []string{"absolute", "d/up", "through", "round", "shared/file"} {
			if _, err := os.Lstat(name); err == nil {
				p.Errorf("the unsafe entry %s was restored", name)
			}
		}

		_, err = c.Restore(p.Context(), p.forge(map[string]string{"job.sh": "own site"}), true)
		if got, _ := os.ReadFile("job.sh"); err != nil || string(got) != "own site" {
			p.Errorf("after restoring a checkpoint of the same site, job.sh has %q, error %v", got, err)
		}
	})
}

// A link to a file in the working directory still works in the next attempt's directory, however its
// target was written.
func TestCheckpointLinks(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()
		alias := filepath.Join(p.TempDir(), "alias")
		p.must(os.Symlink(p.Dir, alias))
		p.must(os.Mkdir("d/sub", 0o700))
		p.write("d/step", "2")
		links := map[string]string{"d/absolute": p.Dir + "/d/step", "d/alias": alias + "/d/step", "d/sub/up": "../step", "d/round": "sub/../step"}
		for name, target := range links {
			p.must(os.Symlink(target, name))
		}
		v, err := c.TakeAll(p.Context())
		p.must(err)
		next, err := os.OpenRoot(p.TempDir())
		p.must(err)
		defer next.Close()
		_, err = snapshot.WriteFiles(p.Context(), v, v.Files, next, 0)
		p.must(err)
		for name, target := range links {
			if got, err := next.ReadFile(name); string(got) != "2" {
				p.Errorf("reading the link %s -> %s: got %q, %v", name, target, got, err)
			}
		}
	})
}

// The upper layer of overlayfs lacks the inputs, but a restore must treat them as it does in a copy.
func TestRestoreIntoUpperLayer(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		p.write("d/input", "changed")
		p.write("d/state", "1")
		p.must(os.Mkdir("d/shared", 0o700))
		p.write("d/shared/below", "2")
		p.must(os.Symlink("shared/below", "d/through"))
		v, err := snapshot.ReadCheckpoint(p.Context(), p.Config)
		p.must(err)
		defer v.Release()

		lower := p.TempDir()
		p.must(os.Mkdir(lower+"/d", 0o700))
		p.write(lower+"/d/input", "unchanged")
		p.must(os.Symlink(p.TempDir(), lower+"/d/shared"))
		p.Dir = p.TempDir()
		p.Overlayfs = &snapshot.Overlayfs{Lower: lower, CopyUp: func(string) error { return nil }}
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()

		r, err := c.Restore(p.Context(), v, false)
		p.must(err)
		if got, want := fmt.Sprint(r.Inputs, r.Links), "[d/input d/shared] [d/shared/below d/through]"; got != want {
			p.Errorf("the skipped inputs and links are %s, want %s", got, want)
		}
		_, err = os.Stat(p.Dir + "/d/state")
		p.must(err)
	})
}

// A link to a file that the globs do not match is captured as a copy, unless that file is an input.
func TestLinkToUnmatchedFile(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		p.write("base", "input")
		p.must(os.Chtimes("base", time.Time{}, time.Now().Add(-time.Hour)))
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()
		l, err := snapshot.NewLive(p.Context(), p.Config)
		p.must(err)
		defer l.Close()

		p.must(os.Symlink("../base", "d/base"))
		p.must(os.Symlink(p.Dir+"/epoch", "d/last"))
		for _, text := range []string{"one", "three"} {
			p.write("epoch", text)
			p.wants("last=" + text)(c.TakeAll(p.Context()))
			p.wants("last=" + text)(l.Take(p.after(0)))
		}

		p.must(os.Mkdir("step", 0o700))
		p.must(os.Symlink("../step", "d/dir"))
		v, err := c.TakeAll(p.Context())
		p.must(err)
		if link, dir := c.MissingDir(v); link != "d/dir" || dir != "step" {
			p.Errorf("MissingDir returns %q and %q, want d/dir and step", link, dir)
		}
	})
}

func TestExtractCopiesUnmatchedTargets(t *testing.T) {
	link := func(name, target string) snapshot.File {
		return snapshot.File{File: wire.File{Path: name, Mode: wire.ModeLink | 0o777, Link: target}}
	}
	file := func(name string, size int64) snapshot.File {
		return snapshot.File{File: wire.File{Path: name, Mode: 0o644, Size: size}}
	}

	written := []snapshot.File{link("d/input", "../base"), link("d/last", "../epoch"), link("d/near", "state"), file("d/state", 1), file("epoch", 7)}
	got := snapshot.Extract(written, func(name string) bool { return strings.HasPrefix(name, "d/") })
	want := []snapshot.File{written[0], file("d/last", 7), written[2], written[3]}
	if !slices.EqualFunc(got, want, func(a, b snapshot.File) bool { return a.Path == b.Path && a.Equal(&b) }) {
		t.Errorf("got %v, want %v", got, want)
	}
}
