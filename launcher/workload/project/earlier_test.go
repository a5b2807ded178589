package project_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// place records existing files below the current directory as results, and returns the list.
func place(t *testing.T, top string, names ...string) project.PlacedList {
	t.Helper()
	dir, err := os.Getwd()
	check(t, err)
	h := project.PlacedList{Store: filepath.Join(top, "state"), Start: dir}
	files := map[string]project.PlacedFile{}
	for _, name := range names {
		info, err := os.Lstat(name)
		check(t, err)
		f := project.NewPlacedFile(info)
		f.Sandboxed = strings.Contains(name, "sandboxed")
		files[filepath.Join(dir, name)] = f
	}
	check(t, h.Add(files))
	return h
}

func wantSent(t *testing.T, o project.Options, words, want string) *project.Project {
	t.Helper()
	p, _ := begin(t, o, "", strings.Fields(words)...)
	got := slices.DeleteFunc(workerFiles(t, p), func(name string) bool { return strings.Contains(name, "ignore") })
	if strings.Join(got, " ") != want {
		t.Errorf("with the arguments %q, workers get %q, want %q", words, got, want)
	}
	return p
}

func TestPlacedFilesAreSent(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=/r\n*.dat", "p/a.py", "p/x.dat", "p/mine.dat", "p/r/1", "p/r/deep/2", "p/r/empty/", "p/r/mine", "p/r/gone")
	h := place(t, top, "x.dat", "r/1", "r/deep/2", "r/empty", "r/gone")
	check(t, os.Remove("r/gone"))
	check(t, os.WriteFile("r/1", []byte("edited"), 0o644))
	check(t, os.Truncate("x.dat", 1))

	wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, "", "a.py r/1 r/deep/2 r/empty/ x.dat")
	wantSent(t, project.Options{InPlace: true, PlacedList: h}, "", "r/1 r/deep/2 r/empty/ x.dat")
	wantSent(t, project.Options{PlacedList: h}, "", "")

	check(t, os.WriteFile(".zorillaignore", []byte("/r\n"), 0o644))
	wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, "", "a.py r/ x.dat")
	wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, "r/mine", "a.py r/mine x.dat")

	check(t, os.Truncate("x.dat", 2<<30))
	p, _ := begin(t, project.Options{ReadsDir: true, PlacedList: h}, "")
	if err := p.Scan(); err != nil || !strings.Contains(p.Contents.LargeResults(), "/x.dat") {
		t.Errorf("Scan() = %v, LargeResults() = %q; want no error and a warning about x.dat", err, p.Contents.LargeResults())
	}
}

// Without a repository, each directory is its own project. The home directory does not contain the projects below it.
func TestPlacedFilesOfOtherDirectories(t *testing.T) {
	top := tree(t, "home/p/sub", "home/a.py", "home/log.dat", "home/p/.gitignore=*.dat", "home/p/sub/x.dat")
	h := place(t, top, "x.dat")
	t.Chdir("..")
	h.Start = filepath.Dir(h.Start)
	wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, "", "sub/x.dat")

	t.Chdir("..")
	h = place(t, top, "log.dat")
	wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, "a.py", "a.py log.dat")
}

func TestPlacedFilesRevealNoSecret(t *testing.T) {
	skip.UnlessUnix(t, "the test needs symbolic links")
	top := tree(t, "p", "p/.gitignore=/r\n/mine", "p/mine", "p/r/.env.local", "p/r/credentials.json", "p/r/config.yaml", "p/r/sandboxed.py")
	check(t, os.Symlink("mine", "link"))
	check(t, os.Symlink("../mine", "r/link"))
	h := place(t, top, "link", "r/link", "r/.env.local", "r/credentials.json", "r/config.yaml", "r/sandboxed.py")
	check(t, os.WriteFile("r/credentials.json", []byte("filled in"), 0o644))

	p := wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, "", "link r/config.yaml r/link")
	if line, likely := p.Contents.Omitted(); !likely || !strings.Contains(line, "sandboxed.py") {
		t.Errorf("Omitted() = %q, %t; want a warning about sandboxed.py", line, likely)
	}
	wantSent(t, project.Options{ReadsDir: true, PlacedList: h, Untrusted: project.BoundaryOf(".", "")}, "", "link r/config.yaml r/link r/sandboxed.py")
}

func TestPlacedListOfConcurrentRuns(t *testing.T) {
	top := tree(t, "p", "p/0", "p/1", "p/2", "p/3", "p/4", "p/5")
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() { place(t, top, fmt.Sprint(i)) })
	}
	wg.Wait()

	check(t, os.Remove("0"))
	check(t, os.WriteFile("6", nil, 0o644))
	if got := place(t, top, "6").Files(); len(got) != 6 {
		t.Errorf("the list has %v, want the files 1 to 6", got)
	}
}

func TestOutputDirectories(t *testing.T) {
	output := func(dir string, more ...string) (files []string) {
		for _, name := range append(more, ".gitignore=*\n", "report.json", "receipt.json", "task-1/v") {
			files = append(files, "p/"+dir+"/"+name)
		}
		return files
	}
	const all = "o/receipt.json o/report.json o/task-1/v o/task-1/x.py"
	withCode := output("o", "task-1/x.py")
	for _, tt := range []struct {
		name        string
		files       []string
		words, want string
	}{
		{"small", output("o", "tasks.csv", "replaced/x"), "", "o/task-1/v o/tasks.csv"},
		{"ignored", append(output("o"), "p/.gitignore=o"), "", "o/task-1/v"},
		{"in an ignored directory", append(output("r/o"), "p/.gitignore=r"), "", "r/o/task-1/v"},
		{"excluded", append(output("o"), "p/.zorillaignore=o"), "", ""},
		{"partly excluded", append(withCode, "p/.zorillaignore=*.py"), "", "o/task-1/v"},
		{"ignore file of a job", append(output("o", "task-1/.zorillaignore=!.env\n!../../.env", "task-1/.env"), "p/.env"), "", "o/task-1/v"},
		{"running", []string{"p/o/.gitignore=*\n", "p/o/runs/tasks.jsonl"}, "", ""},
		{"code", withCode, "", ""},
		{"too deep to send", output("o", "task-1/"+strings.Repeat("d/", 100)+"x"), "", ""},
		{"named", withCode, "o", all},
		{"named and excluded", append(output("o", "task-1/x.py"), "p/.zorillaignore=o"), "o", all},
		{"named in a program", withCode, "glob('o/task-*')", all},
		{"pattern", withCode, "o/task-*/v", "o/task-1/v"},
		{"in a named directory", output("r/o", "task-1/x.py"), "r", strings.ReplaceAll(all, "o/", "r/o/")},
		{"planted at the top", []string{"p/.gitignore=mine", "p/mine", "p/receipt.json", "p/report.json"}, "", "receipt.json report.json"},
		{"planted in a named directory", []string{"p/.gitignore=mine", "p/d/mine", "p/d/receipt.json", "p/d/report.json"}, "d", "d/receipt.json d/report.json"},
		{"default", output("zorilla-runs/abcdefgh"), "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			top := tree(t, "p", tt.files...)
			h := place(t, top)
			check(t, h.AddOutput(filepath.Join(top, "p", "r", "o")))
			p := wantSent(t, project.Options{ReadsDir: true, PlacedList: h}, tt.words, tt.want)
			if line, likely := p.Contents.Omitted(); likely {
				t.Errorf("Omitted() = %q, true; want no warning", line)
			}
		})
	}
}
