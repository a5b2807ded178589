//go:build unix

package inplace_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
)

// A change that is not applied fails the run, unless it belongs to a cache or an environment, or --return excludes it.
func TestOmissions(t *testing.T) {
	for name, tt := range map[string]struct {
		here, results files
		outputs       []string
		fails         bool
	}{
		"repository":           {results: files{"task-1/sub/.git/config": "c"}, fails: true},
		"settings":             {results: files{"task-1/sites.toml": "s"}, fails: true},
		"beside the project":   {results: files{"task-1/zorilla-outside/out/model": "m"}, fails: true},
		"excluded, beside":     {results: files{"task-1/zorilla-outside/out/model": "m"}, outputs: []string{"*.csv"}},
		"hidden, beside":       {results: files{"task-1/zorilla-outside/.config/x": "x"}},
		"repository in cache":  {results: files{"task-1/.cache/x/.git/config": "c"}},
		"existing environment": {here: files{"env/pyvenv.cfg": ""}, results: files{"task-1/env/lib/x": "x"}},
		"unsent file remains":  {here: files{"d/a": "a", "d/ignored": "i"}, results: files{changes1: removed("d d/a")}, fails: true},
		"cache remains":        {here: files{"d/a": "a", "d/__pycache__/ignored": "i"}, results: files{changes1: removed("d d/a")}},
	} {
		t.Run(name, func(t *testing.T) {
			r := beginAs(t, inplace.Run{Outputs: tt.outputs}, tt.here, tt.results)
			err := r.Put(nil, r.report)
			if (err != nil) != tt.fails || (err != nil && !errors.Is(err, inplace.ErrConflict)) {
				t.Errorf("Put() = %v, want a conflict: %t", err, tt.fails)
			}
		})
	}
}

func TestOmittedResultIsMovedByHand(t *testing.T) {
	r := begin(t, nil, files{"task-1/.netrc": "n"})
	r.AcceptCode()
	err := r.Put(nil, r.report)
	wantConflict(t, err)
	r.report(inplace.Line{Text: err.Error()})
	r.mentions(t, "mv "+outName+"/task-1/.netrc .netrc")

	must(t, os.Rename(filepath.Join(r.Out, "task-1/.netrc"), filepath.Join(r.root, ".netrc")))
	must(t, r.Put(nil, r.report))
}

func TestEnvFileNeedsConsent(t *testing.T) {
	results := files{"task-1/.env": "A=1"}
	for _, as := range []inplace.Run{{Outputs: []string{"**"}}, {AllLocal: true, Sandboxed: true}} {
		r := beginAs(t, as, nil, results)
		wantConflict(t, r.Put(nil, r.report))
		wantFiles(t, r.root, files{})

		r.AcceptCode()
		must(t, r.Put(nil, r.report))
		wantFiles(t, r.root, files{".env": "A=1"})
	}

	r := beginAs(t, inplace.Run{AllLocal: true}, nil, results)
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{".env": "A=1"})

	r = beginAs(t, inplace.Run{Watched: true}, nil, results)
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{})
}

// Slurm lets the last of several jobs win a file. A job fails if its data cannot be placed for another reason.
func TestConflictsOfWatchedJob(t *testing.T) {
	for name, tt := range map[string]struct {
		here, edits, results files
		fails                bool
	}{
		"written by two jobs":  {edits: files{"best": "1"}, results: files{"worker-0/best": "2"}},
		"appended by two jobs": {edits: files{"all.csv": "1"}, results: files{"worker-0/all.csv": "2"}, fails: true},
		"log of two jobs":      {edits: files{"all.log": "1"}, results: files{"worker-0/all.log": "2"}},
		"clone":                {results: files{"worker-0/sub/.git/config": "c"}},
		"file was not sent":    {here: files{"ignored": "1"}, results: files{"worker-0/ignored": "2"}, fails: true},
		"beside the project":   {results: files{"worker-0/zorilla-outside/out/model": "m"}, fails: true},
		"hidden, beside":       {results: files{"worker-0/zorilla-outside/.cache/x": "x"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := beginAs(t, inplace.Run{Watched: true, Appended: []string{"all.*"}}, tt.here, tt.results)
			tt.edits.write(t, r.root)
			err := r.Put(nil, r.report)
			if errors.Is(err, inplace.ErrConflict) != tt.fails {
				t.Errorf("Put() = %v, want a conflict: %t", err, tt.fails)
			}
		})
	}
}
