//go:build unix

package inplace_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// removed returns a list of changes that removes the given names, which are separated by spaces.
func removed(names string) (list string) {
	for name := range strings.FieldsSeq(names) {
		list += "removed " + strconv.Quote(name) + "\n"
	}
	return list
}

const (
	changes1 = "task-1/.zorilla-changes"
	changes2 = "task-2/.zorilla-changes"
	database = "SQLite format 3\x00"
)

func TestPutChanges(t *testing.T) {
	for _, tt := range []struct {
		name          string
		run           inplace.Run // the zero value is a run on another machine
		here, results files
		edits         files // local edits made after the start
		want          files
		replaced      files

		fails bool
	}{{
		name:     "each task removes its own input",
		here:     files{"in/1": "1", "in/2": "2", "in/3": "3", ".lock": "7", "d/e/f": "f", "old.sh": "s"},
		results:  files{changes1: removed("in/1 .lock d d/e d/e/f old.sh"), changes2: removed("in/2 .lock")},
		want:     files{"in/3": "3"},
		replaced: files{"in/1": "1", "in/2": "2", ".lock": "7", "d/e/f": "f", "old.sh": "s"},
	}, {
		name:    "one task removes what another writes",
		here:    files{"x": "old", "d/a": "a"},
		results: files{changes1: removed("x d d/a"), "task-2/x": "new", "task-2/d/b": "b"},
		want:    files{"x": "old", "d/a": "a"},
		fails:   true,
	}, {
		name: "types change",
		here: files{"file": "f", "dir/in": "i", "link": "-> sub", "sub/x": "x", "tolink/x": "t"},
		results: files{
			changes1:         removed("file dir dir/in link tolink tolink/x"),
			"task-1/file/in": "1", "task-1/dir": "2", "task-1/link/x": "3", "task-1/tolink": "-> sub",
		},
		want:     files{"file/in": "1", "dir": "2", "link/x": "3", "sub/x": "x", "tolink": "-> sub"},
		replaced: files{"file": "f", "dir/in": "i", "link": "-> sub", "tolink/x": "t"},
	}, {
		name:     "only unedited inputs are removed",
		here:     files{"edited": "old", "ignored": "i", "d/ignored": "i", "d/a": "a", ".git/config": "c", "e/ignored": "i", ".gitignore": "g", "GNUmakefile": "m", "m.so": "", "m.py": ""},
		results:  files{changes1: removed("edited ignored d d/a .git/config missing e .gitignore GNUmakefile m.so"), "task-1/e": "file"},
		edits:    files{"edited": "own"},
		want:     files{"edited": "own", "ignored": "i", "d/ignored": "i", ".git/config": "c", "e/ignored": "i", "e." + outName: "file", ".gitignore": "g", "GNUmakefile": "m", "m.so": "", "m.py": ""},
		replaced: files{"d/a": "a"},
		fails:    true,
	}, {
		name:    "a list that leads outside",
		here:    files{"../secret": "s"},
		results: files{changes1: removed("../secret"), changes2: "-> ../../../secret"},
		want:    files{},
	}, {
		name:     "--return limits removals",
		run:      inplace.Run{Outputs: []string{"*.db", "gone"}},
		here:     files{"a.db": database, "a.db-wal": "log", "gone": "g", "data": "d"},
		results:  files{changes1: removed("a.db-wal gone data"), "task-1/a.db": database + "new"},
		want:     files{"a.db": database + "new", "data": "d"},
		replaced: files{"a.db": database, "a.db-wal": "log", "gone": "g"},
	}, {
		name:    "a database is not replaced if its old journal remains",
		here:    files{"a.db": database, "a.db-wal": "log"},
		results: files{"task-1/a.db": database + "new"},
		want:    files{"a.db": database, "a.db-wal": "log"},
		fails:   true,
	}, {
		name:    "a database that is not replaced retains its journal",
		here:    files{"a.db": database, "a.db-wal": "log"},
		results: files{"task-1/a.db": database + "1", "task-2/a.db": database + "2", changes1: removed("a.db-wal"), changes2: removed("a.db-wal")},
		want:    files{"a.db": database, "a.db-wal": "log"},
		fails:   true,
	}, {
		name:    "a database that is not replaced gets no new journal",
		here:    files{"ignored.db": database},
		results: files{"task-1/ignored.db": database + "1", "task-1/ignored.db-wal": "log"},
		want:    files{"ignored.db": database, "ignored.db." + outName: database + "1"},
		fails:   true,
	}, {
		name:    "files that were not sent",
		here:    files{"ignored.csv": "first", "ignored/v0/model": "first", "ignored.log": "line"},
		results: files{"task-1/ignored.csv": "second", "task-1/ignored/v0/model": "second", "task-1/ignored.log": "line"},
		want: files{
			"ignored.csv": "first", "ignored.csv." + outName: "second", "ignored.log": "line",
			"ignored/v0/model": "first", "ignored/v0/model." + outName: "second",
		},
		fails: true,
	}, {
		name:    "tasks write the same line",
		here:    files{"log": "old\n"},
		results: files{"task-1/log": "old\nx\n", "task-2/log": "old\nx\n", "task-1/new": "x\n", "task-2/new": "x\n"},
		want:    files{"log": "old\n", "new": "x\n"},
		fails:   true,
	}, {
		name: "tasks create a file by appending",
		run:  inplace.Run{Appended: []string{"hits*.log"}},
		results: files{"task-1/hits.log": "x\n", "task-2/hits.log": "x\n", "task-1/hits1.log": "x\n", "task-1/new": "x\n", "task-2/new": "x\n",
			"task-1/hits0.log": "", "task-2/hits0.log": ""},
		want:  files{"hits0.log": "", "hits1.log": "x\n", "new": "x\n"},
		fails: true,
	}, {
		name:    "code of this machine, and code that --return names",
		run:     inplace.Run{Local: map[string]bool{"task-1": true}, Outputs: []string{"gen", "!old.py"}},
		results: files{"task-1/a.py": "a", "task-2/gen/b.py": "b", "task-2/gen/old.py": "o", "task-2/c.py": "c", "task-2/src/gen/d.py": "d"},
		want:    files{"a.py": "a", "gen/b.py": "b"},
		fails:   true,
	}, {
		name:    "jobs of zorilla slurm return code",
		run:     inplace.Run{Watched: true},
		results: files{"worker-0/tool": "#!/bin/sh"},
		want:    files{"tool": "#!/bin/sh"},
	}} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := beginAs(t, tt.run, tt.here, tt.results)
			tt.edits.write(t, r.root)
			must(t, os.MkdirAll(filepath.Join(r.Out, "replaced"), 0o700))
			if tt.replaced == nil {
				tt.replaced = files{}
			}
			// The second call simulates "zorilla rerun", which must not apply anything again.
			for _, failed := range []map[string]bool{{"task-9": true}, nil} {
				err := r.Put(failed, r.report)
				if (err != nil) != tt.fails {
					t.Errorf("Put: %v; want an error: %t", err, tt.fails)
				}
				if err != nil {
					r.report(inplace.Line{Text: err.Error()})
				}
				wantFiles(t, r.root, tt.want)
				wantFiles(t, filepath.Join(r.Out, "replaced"), tt.replaced)
			}
			r.checkMessages(t)
		})
	}
}

func TestRemoteCodeIsWithheld(t *testing.T) {
	here := files{
		"was": "#!/bin/sh", "lib/__init__.py": "", "config.py": "-> data/config.txt", "plain": "p", "listed": "l", "via.py": "-> way/model",
		"Makefile": "-include $(wildcard deps/*.rules) $(MORE)\n", "run.sh": "cd /; . ./params.txt\n",
	}
	code := files{
		"csv.py": "", "build/sim.d": "x", "pytest.ini": "x", "test_a:b.py": "x", "x.py:stream": "x", "was": "text", "tool": "#!/bin/sh",
		"elf": "\x7fELF", ".vscode/tasks.json": "x", "evil.pth": "import os", "x.dist-info/METADATA": "x", "requirements-dev.txt": "x",
		"data/config.txt": "x", "deps/a.rules": "x", "params.txt": "x", "json": "-> lib", "out.csv": "-> run.sh", "mod.py": "-> result.csv",
		"runnable": "x", "plain": "p", "listed": "l", "linked.py": "x", "way": "-> runs/v1",
		".vscode/.zattrs": "x", "wandb/run-1/files/conftest.py": "x", "wandb/requirements.txt": "x", ".aim/hook.sh": "x",
	}
	data := files{"result.csv": "1", "metrics.json": "{}", "model.pth": "PK\x03\x04", "runs/v1/model": "m", "latest": "-> runs/v1", ".done": ""}
	r := beginAs(t, inplace.Run{}, here, files{changes1: `mode 0755 "listed"`})
	task := filepath.Join(r.Out, "task-1")
	code.write(t, task)
	data.write(t, task)
	must(t, os.Chmod(filepath.Join(task, "runnable"), 0o755))
	must(t, os.Chmod(filepath.Join(task, "plain"), 0o755))
	must(t, os.Link(filepath.Join(task, "linked.py"), filepath.Join(task, "linked.csv")))
	code["linked.csv"] = "x"
	wantConflict(t, r.Put(nil, r.report))
	maps.Copy(here, data)
	wantFiles(t, r.root, here)
	must(t, os.Remove(filepath.Join(r.Out, changes1))) // the list remains because its change was withheld
	wantFiles(t, task, code)
	hasMode(t, filepath.Join(r.root, "listed"), 0o644)
	for name := range code {
		r.mentions(t, "task-1/"+name)
	}
}

func TestHiddenDataIsPlaced(t *testing.T) {
	data := files{
		"out.zarr/.zarray": "{}", "out.zarr/.zattrs": "{}", ".aim/meta/000004.sst": "x", "mlruns/.trash/1/meta.yaml": "x",
		"wandb/offline-run-1/files/requirements.txt": "x", "mlruns/0/ab12/artifacts/model/requirements.txt": "x",
		".coverage": "x", "table/.part-0.parquet.crc": "x",
	}
	r := beginAs(t, inplace.Run{}, nil, files{"task-1/.pytest_cache/v/ids": "x", "task-1/sub/.cache/kernel.so": "x", "task-1/p.egg-info/PKG-INFO": "x"})
	data.write(t, filepath.Join(r.Out, "task-1"))
	must(t, r.Put(nil, r.report)) // a byproduct that is withheld is no conflict
	wantFiles(t, r.root, data)
}

func TestAcceptPlacesWithheldCode(t *testing.T) {
	r := beginAs(t, inplace.Run{}, files{".vscode/tasks.json": "old"}, files{"task-1/.vscode/tasks.json": "new", "task-1/.tox/run": "x"})
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{".vscode/tasks.json": "old"})

	r.AcceptCode()
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{".vscode/tasks.json": "new"})
}

func hasMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	if got := info.Mode().Perm(); got != want {
		t.Errorf("%s has mode %v, want %v", path, got, want)
	}
}

func TestModes(t *testing.T) {
	r := beginAs(t, inplace.Run{}, files{"narrow": "n", "wide": "w", "kept": "k", "d/x": "x"}, files{
		changes1:        "mode 0700 \"d\"\nmode 0600 \"narrow\"\nmode 0500 \"new\"\nmode 0666 \"wide\"\n",
		"task-1/narrow": "n", "task-1/wide": "w", "task-1/kept": "changed",
	})
	must(t, os.Mkdir(filepath.Join(r.Out, "task-1/new"), 0o700))
	must(t, os.Chmod(filepath.Join(r.Out, "task-1/kept"), 0o600)) // simulates a umask at the site
	must(t, r.Put(nil, r.report))
	for name, want := range map[string]fs.FileMode{"narrow": 0o600, "wide": 0o644, "kept": 0o644, "d": 0o700, "new": 0o500} {
		hasMode(t, filepath.Join(r.root, name), want)
	}
	r.checkMessages(t)
}

func TestHardLinks(t *testing.T) {
	r := begin(t, files{"input": "i", "same": "i"}, files{"task-1/input": "i", "task-1/new": "n"})
	for _, pair := range [][2]string{{"input", "another"}, {"input", "same"}, {"new", "new2"}} {
		must(t, os.Link(filepath.Join(r.Out, "task-1", pair[0]), filepath.Join(r.Out, "task-1", pair[1])))
	}
	must(t, r.Put(nil, r.report))
	for _, pair := range [][2]string{{"input", "another"}, {"input", "same"}, {"new", "new2"}} {
		a, errA := os.Stat(filepath.Join(r.root, pair[0]))
		b, errB := os.Stat(filepath.Join(r.root, pair[1]))
		if errA != nil || errB != nil || !os.SameFile(a, b) {
			t.Errorf("%s and %s are not hard links to one file: %v, %v", pair[0], pair[1], errA, errB)
		}
	}
}

func TestLinkAsTextRemovesTheOldFile(t *testing.T) {
	here := files{"m/best": "old", "m/edited": "old", "m/ignored": "old", "m/.env": "old"}
	results := files{}
	want := files{"m/edited": "own", "m/ignored": "old", "m/.env": "old"}
	for _, link := range []string{"best", "edited", "ignored", ".env", "new"} {
		text := link + tree.TextSuffix
		results["task-1/m/"+text] = "3\n"
		want["m/"+text] = "3\n"
		results["task-1/m/"+tree.ListName] += fmt.Sprintf("%s %q %q %q\n", tree.LinkAsText, text, link, "3")
	}
	r := begin(t, here, results)
	files{"m/edited": "own"}.write(t, r.root)

	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, want)
	wantFiles(t, filepath.Join(r.Out, "replaced"), files{"m/best": "old"})
	r.mentions(t, inplace.ReasonEdited, inplace.ReasonSettings, "m/ignored")
}

// A link that --return matches brings its target. That must not let a site replace a file that no pattern matches.
func TestLinkDoesNotWidenReturn(t *testing.T) {
	here := files{"data.csv": "mine", "log.txt": "old"}
	results := files{"task-1/best": "-> data.csv", "task-1/data.csv": "theirs", "task-1/last": "-> new.pt", "task-1/new.pt": "n", "task-1/log.txt": "new"}
	want := files{"best": "-> data.csv", "data.csv": "mine", "last": "-> new.pt", "new.pt": "n", "log.txt": "new"}
	as := inplace.Run{Outputs: []string{"best", "last"}, Live: []string{"log.txt"}}

	r := beginAs(t, as, here, results)
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, want)
	r.mentions(t, "task-1/data.csv")

	as.AllLocal = true
	r = beginAs(t, as, here, results)
	must(t, r.Put(nil, r.report))
	want["data.csv"] = "theirs"
	wantFiles(t, r.root, want)
}
