package snapshot_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// program lets the test process act as a program that writes files.
type program struct {
	*testing.T
	snapshot.Config
	now  time.Time
	dead bool
}

// withInotifyAndPolling runs a test once with inotify and once with polling.
func withInotifyAndPolling(t *testing.T, test func(*program)) { inDirs(t, testing.TB.TempDir, test) }

// inDirs is like withInotifyAndPolling for the directories that newDir returns.
func inDirs(t *testing.T, newDir func(testing.TB) string, test func(*program)) {
	for name, poll := range map[string]bool{"inotify": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			p := &program{T: t, now: time.Now()}
			p.Dir = newDir(t)
			p.Poll = poll
			p.Globs, _ = glob.ParseList([]string{"d/**"})
			p.Store = store.OpenLazy(filepath.Join(t.TempDir(), "chunks"), disk.Free)
			p.Processes = func() []int {
				if p.dead {
					return nil
				}
				return []int{os.Getpid()}
			}
			t.Chdir(p.Dir)
			p.must(os.Mkdir("d", 0o700))
			p.write("d/input", "unchanged")
			test(p)
		})
	}
}

func (p *program) must(err error) {
	if p.Helper(); err != nil {
		p.Fatal(err)
	}
}

func (p *program) write(name, text string) { p.begin(name, text).Close() }

// begin writes a file in place, and leaves it open.
func (p *program) begin(name, text string) *os.File {
	f, err := os.Create(name)
	p.must(err)
	p.Cleanup(func() { f.Close() })
	f.WriteString(text)
	return f
}

func (p *program) rename(name, text string) {
	p.write("tmp", text)
	p.must(os.Rename("tmp", name))
}

// wants returns a function that checks the regular files of a version. In want, "none" means no version,
// and "?" means a chunk that the version lacks.
func (p *program) wants(want string) func(*snapshot.Version, error) {
	return func(v *snapshot.Version, err error) {
		p.Helper()
		p.must(err)
		got := "none"
		if v != nil {
			got = ""
			for _, f := range v.Files {
				for _, c := range f.Chunks {
					data, _ := snapshot.Read(p.Context(), v, c)
					got += fmt.Sprintf("%s=%s ", strings.TrimPrefix(path.Base(f.Path), snapshot.MarkerName), cmp.Or(string(data), "?"))
				}
			}
		}
		if got = strings.TrimSpace(got); got != want {
			p.Fatalf("got %q, want %q", got, want)
		}
	}
}

func (p *program) after(d time.Duration) (context.Context, time.Time) {
	p.now = p.now.Add(d)
	return p.Context(), p.now
}

func TestLive(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		l, err := snapshot.NewLive(p.Context(), p.Config)
		p.must(err)
		defer l.Close()
		p.write("other", "x")
		p.write("d/model", "one")
		log := p.begin("d/log", "a")
		p.wants("model=one")(l.Take(p.after(0)))
		model := p.begin("d/model", "tw")
		p.wants("log=a model=?")(l.Take(p.after(6 * time.Second)))
		p.wants("none")(l.Take(p.after(time.Minute))) // a partly written file does not replace a complete one
		model.WriteString("o")
		model.Close()
		log.WriteString("b")
		p.wants("log=ab model=two")(l.Take(p.after(0)))
		log.Truncate(1)
		p.must(os.Remove("d/model"))
		p.wants("log=a")(l.Take(p.after(0)))
		log.Close()
		p.must(os.Rename("d/log", "d/log.1"))
		p.begin("d/log", "c")
		p.wants("log=c log.1=?")(l.Take(p.after(0)))
		l.ResendAll()
		p.wants("log=c log.1=a")(l.Take(p.after(0)))
	})
}

func TestCheckpointWithoutMarker(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()
		take := func() (*snapshot.Version, error) {
			p.wants("none")(c.Take(p.after(0)))
			return c.Take(p.after(time.Hour))
		}
		p.write("d/s1", "one")
		p.wants("s1=one")(take())

		p.must(os.Remove("d/s1"))
		p.wants("none")(take())
		f := p.begin("d/s2", "tw")
		p.write("d/note", "n")
		p.wants("note=n s1=one")(take())
		f.WriteString("o")
		f.Close()
		p.wants("note=n s2=two")(take())

		// The writer dies, which closes its file. The script that started it exits a moment later.
		p.write("d/s2", "th")
		p.wants("none")(c.Take(p.after(0)))
		p.dead = true
		p.wants("none")(c.Take(p.after(time.Hour)))
		p.wants("none")(c.TakeAfterFailure(p.Context()))
		removed, err := c.RollBack(p.Context())
		if got, _ := os.ReadFile("d/s2"); err != nil || !removed || string(got) != "two" {
			p.Errorf("after RollBack: content %q, removed %v, error %v", got, removed, err)
		}
		_, err = os.Stat("d/input")
		p.must(err)
		if p.rename("d/s2", "three"); !p.Poll {
			p.wants("note=n s2=three")(c.TakeAfterFailure(p.Context()))
		}
	})
}

func TestCheckpointWithMarker(t *testing.T) {
	withInotifyAndPolling(t, func(p *program) {
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()
		p.write("d/a", "1")
		p.write("d/b", "1")
		p.rename(snapshot.MarkerName, "1")
		p.wants("=1 a=1 b=1")(c.Take(p.after(0)))
		p.write("d/a", "22")
		p.wants("none")(c.Take(p.after(time.Hour)))
		p.wants("none")(c.Take(p.after(time.Hour)))

		// The program starts its next step before the checkpoint is copied. No version may mix two steps.
		for step := range 3 {
			p.rename(snapshot.MarkerName, strings.Repeat("2", step+2))
			for marked := time.Now(); ; {
				p.write("d/b", "later")
				if info, _ := os.Stat("d/b"); !p.Poll || info.ModTime().After(marked) {
					break
				}
			}
			if v, err := c.Take(p.after(0)); v != nil || strings.Contains(fmt.Sprint(err), `"d/b"`) != (step == 2) {
				p.Fatalf("marker %d: version %v, error %v", step, v, err)
			}
		}
		p.must(os.Remove("d/a"))
		p.rename(snapshot.MarkerName, "7")
		p.wants("=7 b=later")(c.TakeAfterFailure(p.Context()))
	})
}

// In the following tests a file is rewritten with the same size, in the second in which it was staged or captured.

func TestLiveWithWholeSeconds(t *testing.T) {
	inDirs(t, testbed.WholeSecondDir, func(p *program) {
		l, err := snapshot.NewLive(p.Context(), p.Config)
		p.must(err)
		defer l.Close()
		p.wants("none")(l.Take(p.after(0)))
		for _, text := range []string{"rewritten", "version-2", "version-3"} {
			p.write("d/input", text)
			p.wants("input=" + text)(l.Take(p.after(0)))
			p.wants("none")(l.Take(p.after(0)))
		}

		status := p.begin("d/input", "open-file")
		p.wants("none")(l.Take(p.after(0)))
		p.wants("input=open-file")(l.Take(p.after(time.Hour)))
		status.WriteAt([]byte("same"), 0)
		p.wants("input=same-file")(l.Take(p.after(time.Hour)))
	})
}

func TestCheckpointsWithWholeSeconds(t *testing.T) {
	inDirs(t, testbed.WholeSecondDir, func(p *program) {
		c, err := snapshot.NewCheckpoints(p.Context(), p.Config)
		p.must(err)
		defer c.Close()
		for _, step := range []string{"1", "2", "3"} {
			p.write("d/input", "version-"+step)
			p.write(snapshot.MarkerName, step)
			p.wants("=" + step + " input=version-" + step)(c.Take(p.after(0)))
			p.wants("none")(c.Take(p.after(0)))
		}

		for range 2 { // the first rollback replaces a captured file, and the second a restored one
			p.write("d/input", "truncated")
			_, err = c.RollBack(p.Context())
			if got, _ := os.ReadFile("d/input"); err != nil || string(got) != "version-3" {
				p.Fatalf("after RollBack: content %q, error %v", got, err)
			}
		}

		if !p.Poll { // only inotify shows that the marker was written again with the same content
			p.write("d/input", "version-4")
			p.write(snapshot.MarkerName, "3")
			p.wants("=3 input=version-4")(c.Take(p.after(0)))
		}
	})
}
