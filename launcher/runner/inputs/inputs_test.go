package inputs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newReader returns a reader for a job whose one input is the directory that it also returns.
func newReader(t *testing.T) (*Reader, string) {
	data := t.TempDir()
	state := t.TempDir()
	must(t, os.WriteFile(filepath.Join(data, "a"), []byte("first"), 0o600))
	job := &workload.Job{Inputs: []workload.Input{{Src: data, Dst: "data"}}}
	return &Reader{
		Job:      job,
		Adapter:  NewAdapter(job, ScriptCopies(state)),
		App:      runtimes.App{Kind: runtimes.Command},
		Dir:      state,
		RunsDir:  filepath.Join(state, "runs"),
		OutDir:   filepath.Join(data, "out"),
		Generate: func(string) ([]staging.Input, error) { return nil, nil },
		Emit:     func(e record.EventData) { t.Errorf("unexpected event %+v", e) },
	}, data
}

// Another launcher gets the original files, although the user has edited them.
func TestSnapshotOutlivesTheLauncher(t *testing.T) {
	r, data := newReader(t)
	files := SnapshotIn(r.Dir, true)
	snapshot, err := staging.OpenInputSnapshot(files.Data)
	must(t, err)
	built, err := r.Copy(t.Context(), snapshot)
	must(t, err)
	entries, err := built.Entries()
	must(t, err)
	must(t, files.Save(snapshot, &Index{Common: entries}))
	must(t, snapshot.Close())

	must(t, os.WriteFile(filepath.Join(data, "a"), []byte("edited"), 0o600))
	index, err := files.ReadIndex()
	must(t, err)
	snapshot, err = staging.OpenInputSnapshot(files.Data)
	must(t, err)
	set, err := staging.Assemble(t.Context(), snapshot, index.Common)
	must(t, err)
	if set.Root() != built.Root() {
		t.Errorf("got the file set %v, want %v", set.Root(), built.Root())
	}

	must(t, errors.Join(snapshot.Close(), files.Remove(), files.Remove()))
	if _, err := files.ReadIndex(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after Remove: got %v, want fs.ErrNotExist", err)
	}
}

func TestOutputDirectoryIsNoInput(t *testing.T) {
	r, _ := newReader(t)
	must(t, os.Mkdir(r.OutDir, 0o700))
	must(t, os.WriteFile(filepath.Join(r.OutDir, "result"), nil, 0o600))
	built, err := r.Read(t.Context(), nil)
	must(t, err)

	var names []string
	for f := range built.All() {
		names = append(names, f.Path)
	}
	if want := []string{"data", "data/a"}; !slices.Equal(names, want) {
		t.Errorf("got the files %q, want %q", names, want)
	}
}

// Late files are read once for each attempt, and an error stops the job.
func TestLateInputs(t *testing.T) {
	r, data := newReader(t)
	var err error
	r.Job.Project, err = project.New(project.Options{WorkDir: t.TempDir()})
	must(t, err)
	r.InPlace, err = inplace.Begin(inplace.Run{Out: t.TempDir(), Watched: true}, r.Dir, "")
	must(t, err)

	offered := 0
	stops := 0
	offers := Offers{Add: func(*staging.Set) { offered++ }, Remove: func(*staging.Set) { offered-- }}
	late := NewLate(r, offers, func() { stops++ })
	defer late.Close()

	first, err := late.Get(t.Context(), 1)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(data, "a"), []byte("edited"), 0o600))
	same, err := late.Get(t.Context(), 1)
	must(t, err)
	second, err := late.Get(t.Context(), 2)
	must(t, errors.Join(err, late.Err()))
	if same != first || second == first || offered != 1 {
		t.Errorf("got the sets %v, %v and %v with %d offered, want only the last to differ and to be offered", first, same, second, offered)
	}

	must(t, disk.Remove(data))
	_, err = late.Get(t.Context(), 3)
	if _, ok := errors.AsType[*UsageError](late.Err()); !ok || err == nil || stops != 1 {
		t.Errorf("without the input: got the error %v and %d stops, want a usage error and one stop", err, stops)
	}
}

func TestDataFilesOfEachAreNotAdapted(t *testing.T) {
	for _, hasScripts := range []bool{false, true} {
		got := NewAdapter(&workload.Job{EachHasScripts: hasScripts}, "").Own() != nil
		if want := hasScripts || !staging.HasModes; got != want {
			t.Errorf("with scripts %t: adapts %t, want %t", hasScripts, got, want)
		}
	}
}

func TestSecretsInsideInput(t *testing.T) {
	r, data := newReader(t)
	must(t, os.CopyFS(data, fstest.MapFS{
		".env":            {},
		".env.example":    {},
		".git/HEAD":       {},
		"sub/.ssh/config": {},
		"sub/private.pem": {Data: []byte("PRIVATE KEY-----")},
		"sub/public.pem":  {},
	}))
	r.Job.Inputs = append(r.Job.Inputs, workload.Input{Src: filepath.Join(data, ".env")})
	set, err := r.Read(t.Context(), nil) // a local run emits no warning
	must(t, err)

	if got, want := secrets(r.Job, set), []string{"data/.env", "data/sub/.ssh", "data/sub/private.pem"}; !slices.Equal(got, want) {
		t.Errorf("got the secrets %q, want %q", got, want)
	}
	if got := Warnings(r.Job, set, true); len(got) != 1 {
		t.Errorf("got the warnings %q for a remote run, want one", got)
	}
}
