package project_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// reading returns a project in the current directory whose program reads the given patterns, which are separated by spaces.
// A ? follows one that is only tested, and a ~ one that is unclear.
func reading(t *testing.T, o project.Options, patterns string, mayAdd bool) *project.Project {
	t.Helper()
	o.ReadsDir = true
	p, _ := begin(t, o, "")

	var paths literals.Paths
	for pattern := range strings.FieldsSeq(patterns) {
		pattern, onlyTested := strings.CutSuffix(pattern, "?")
		pattern, isUnclear := strings.CutSuffix(pattern, "~")
		paths.Inputs = append(paths.Inputs, literals.Input{
			Pattern:    filepath.Join(p.Root, pattern),
			Source:     filepath.Join(p.Root, "a.py"),
			OnlyTested: onlyTested,
			IsTree:     !onlyTested,
			IsUnclear:  isUnclear,
		})
	}
	p.Needs(paths, nil, mayAdd)
	return p
}

// outputWithCode has the files of an output directory that is not sent by itself.
var outputWithCode = []string{"p/o/.gitignore=*\n", "p/o/report.json", "p/o/receipt.json", "p/o/task-1/v", "p/o/task-1/x.py"}

func TestNeedsAreSent(t *testing.T) {
	skip.UnlessUnix(t, "the test needs symbolic links")
	files := append(slices.Clip(outputWithCode),
		"p/.gitignore=d\nlink\n*.dat", "p/.zorillaignore=/d/no.csv\nno.dat", "p/a.dat", "p/no.dat", "p/mine.dat",
		"p/d/a.csv", "p/d/no.csv", "p/d/b.txt", "p/d/.env", "p/d/e/c.csv", "p/d/e/.zorillaignore=z", "p/d/e/z", "p/d/venv/pyvenv.cfg",
		"p/o/task-1/.zorillaignore=!leak", "far/f.csv")
	for patterns, want := range map[string]string{
		"none no.dat d? d/.env": "",
		"a.dat?":                "a.dat",
		"d/*.csv":               "d/a.csv",
		"d/**/*.csv":            "d/a.csv d/e/c.csv",
		"d":                     "d/a.csv d/b.txt d/e/c.csv",
		"o/task-*/v":            "o/task-1/v",
		"o/*/best":              "o/task-1/best o/task-1/v",
		"o/*/leak o/*.json":     "o/task-1/leak",
		"link/*.csv":            "link OUT/far/f.csv",
		"link/*.txt":            "",
	} {
		top := tree(t, "p", files...)
		symlinks(t, "link -> ../far", "o/task-1/leak -> ../../mine.dat", "o/task-1/best -> v")
		p := reading(t, project.Options{}, patterns, true)
		if got, err := sent(t, top, p), p.CheckInputs(); got != want || err != nil {
			t.Errorf("a program that reads %s gets %q and the error %v, want %q", patterns, got, err, want)
		}
	}
}

func TestGuesses(t *testing.T) {
	skip.UnlessUnix(t, "the test needs symbolic links")
	files := append(slices.Clip(outputWithCode),
		"p/.gitignore=d\nlink\n*.dat", "p/.zorillaignore=no.dat", "p/a.dat", "p/no.dat", "p/huge.dat",
		"p/d/a.csv", "p/d/e/b.csv", "p/d/large.bin", "p/d/f/c.csv", "far/f.csv")
	for patterns, want := range map[string]string{ // a / follows a guess that includes the content of a directory
		"a.dat d/*.csv d/large.bin":      "a.dat d/a.csv d/large.bin",
		"d/e/":                           "d/e/b.csv",
		"*.dat a.dat":                    "a.dat",
		"d d/ no.dat huge.dat *.dat":     "",
		"o/task-1/v link link/f.csv ../": "",

		// A part of the matches would give a wrong result with status 0.
		"d/*":               "",
		"d/f/* d/f/*":       "",
		"d/f/a.lnk d/f/*.*": "",
	} {
		top := tree(t, "p", files...)
		symlinks(t, "link -> ../far", "d/f/a.lnk -> c.csv")
		check(t, os.Truncate("huge.dat", 2<<30))
		check(t, os.Truncate("d/large.bin", 40<<20))
		p, _ := begin(t, project.Options{ReadsDir: true}, "")

		var paths literals.Paths
		for pattern := range strings.FieldsSeq(patterns) {
			paths.Guesses = append(paths.Guesses, literals.Input{Pattern: filepath.Join(p.Root, pattern), IsTree: strings.HasSuffix(pattern, "/")})
		}
		p.Needs(paths, nil, true)
		if got, err := sent(t, top, p), p.CheckInputs(); got != want || err != nil {
			t.Errorf("the guesses %s give %q and the error %v, want %q", patterns, got, err, want)
		}
		if want == "" && p.Contents.Sends("d") {
			t.Errorf("the guesses %s give an empty directory", patterns)
		}
	}
}

// A result that --out . has placed may be the program's output, so it is not sent on a guess.
func TestGuessOmitsPlacedFile(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=*.dat", "p/out.dat")
	p, _ := begin(t, project.Options{PlacedList: place(t, top, "out.dat")}, "")

	guesses := []literals.Input{{Pattern: filepath.Join(p.Root, "out.dat")}}
	p.Needs(literals.Paths{Guesses: guesses}, nil, true)
	if got := sent(t, top, p); got != "" {
		t.Errorf("workers get %q, want nothing", got)
	}
}

// An ignored link may lead to a directory with private files, of which the program reads only some.
func TestNeedsBelowLinks(t *testing.T) {
	files := []string{
		"p/.gitignore=far\nnear\nd", "p/d/a.csv", "p/d/private",
		"docs/a.csv", "docs/private", "docs/secrets.json", "docs/e/b.csv", "docs/e/c",
	}
	for patterns, want := range map[string]string{
		"far/a.csv":     "far OUT/docs/a.csv",
		"far/**/*.csv":  "far OUT/docs/a.csv OUT/docs/e/b.csv",
		"far/e":         "far OUT/docs/e/b.csv OUT/docs/e/c",
		"far/e?":        "far",
		"far/*.json":    "far",
		"far/last":      "far OUT/docs/last",
		"far/a.csv far": "far OUT/docs/a.csv OUT/docs/e/b.csv OUT/docs/e/c OUT/docs/last OUT/docs/private",
		"near/*.csv":    "d/a.csv near",
	} {
		top := tree(t, "p", files...)
		symlinks(t, "far -> ../docs", "near -> d", "../docs/last -> a.csv")
		p := reading(t, project.Options{}, patterns, true)
		got := sent(t, top, p)
		err := p.CheckInputs()
		if got != want || err != nil {
			t.Errorf("a program that reads %s gets %q and the error %v, want %q", patterns, got, err, want)
		}
	}
}

// A site has chosen the target of a placed link, and a sandboxed job must not get its code run without a sandbox.
func TestNeedsAmongPlacedFiles(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=/r\n/mine", "p/mine/a", "p/r/sandboxed.py")
	symlinks(t, "r/link -> ../mine")
	o := project.Options{PlacedList: place(t, top, "r/link", "r/sandboxed.py")}

	p := reading(t, o, "r/link/a", true)
	got := sent(t, top, p)
	if got != "r/link" {
		t.Errorf("a program that reads below a placed link gets %q, want only the link", got)
	}

	p = reading(t, o, "r/sandboxed.py", true)
	got = sent(t, top, p)
	err := p.CheckInputs()
	if got != "r/link" || err == nil {
		t.Errorf("a program that reads a sandbox's script gets %q and the error %v, want a refusal", got, err)
	}
}

// A placed link that stays behind must not select its target either.
func TestNeedsBelowUnsentPlacedLink(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=/r\n/mine", "p/mine/a", "p/r/x")
	symlinks(t, "r/sandboxed.py -> ../mine")
	p := reading(t, project.Options{PlacedList: place(t, top, "r/sandboxed.py")}, "r/sandboxed.py/a", true)
	got := sent(t, top, p)
	if strings.Contains(got, "mine") {
		t.Errorf("a program that reads below the link gets %q", got)
	}
}

// A link must not select what .zorillaignore excludes.
func TestNeedsBehindExcludedTarget(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=link*\nmine", "p/.zorillaignore=/mine", "p/mine/a")
	symlinks(t, "link -> mine", "link2 -> mine/a")
	p := reading(t, project.Options{}, "link/a link2", true)
	got := sent(t, top, p)
	if got != "" {
		t.Errorf("a program that reads links to an excluded directory gets %q, want nothing", got)
	}
}

func TestNeedsWithCredentials(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=*.json", `p/c.json={"api_key": "abc123"}`, `p/d.json={"max_tokens": 5}`)
	p := reading(t, project.Options{}, "*.json", true)
	got := sent(t, top, p)
	e, ok := errors.AsType[*project.MissingSecretError](p.CheckSecrets())
	if got != "d.json" || !ok || !slices.Equal(e.Files, []string{"c.json"}) {
		t.Fatalf("got the files %q and the error %v, want d.json and a refusal for c.json", got, e)
	}

	check(t, os.WriteFile(".zorillaignore", []byte("c.json"), 0o644))
	p = reading(t, project.Options{}, "*.json", true)
	sent(t, top, p)
	check(t, p.CheckSecrets())
}

// The directory behind an ignored link is sent as a whole, so one credential in it must stop the run.
func TestNeedsWithCredentialsBehindLink(t *testing.T) {
	skip.UnlessUnix(t, "the test needs symbolic links")
	for pattern, line := range map[string]string{"link": "link", "link/d": "d", "link/d/c.yaml": "c.yaml"} {
		top := tree(t, "p", "p/.gitignore=link", "far/d/c.yaml=api_key: abc123")
		symlinks(t, "link -> ../far")
		p := reading(t, project.Options{}, pattern, true)
		got := sent(t, top, p)
		err := p.CheckSecrets()
		if strings.Contains(got, "c.yaml") || err == nil {
			t.Errorf("a program that reads %s gets %q and the error %v, want a refusal", pattern, got, err)
		}

		check(t, os.WriteFile(".zorillaignore", []byte(line), 0o644))
		p = reading(t, project.Options{}, pattern, true)
		got = sent(t, top, p)
		err = p.CheckSecrets()
		if strings.Contains(got, "c.yaml") || err != nil {
			t.Errorf("with the line %s, got the files %q and the error %v", line, got, err)
		}
	}
}

// An unclear read is no problem if certain ones bring all of its files.
func TestUnclearNeedThatIsMet(t *testing.T) {
	top := tree(t, "p", "p/.gitignore=d", "p/d/a.csv")
	p := reading(t, project.Options{}, "d/*~ d/*.csv", true)
	got := sent(t, top, p)
	err := p.CheckInputs()
	if got != "d/a.csv" || err != nil {
		t.Errorf("got the files %q and the error %v, want d/a.csv", got, err)
	}
}

func TestNeedsThatStayBehind(t *testing.T) {
	top := tree(t, "p", append(slices.Clip(outputWithCode), "p/.gitignore=d", "p/d/a")...)
	p := reading(t, project.Options{Out: filepath.Join(top, "p", "o")}, "o/task-*/v", true)
	if got := sent(t, top, p); got != "" {
		t.Errorf("a sweep gets its own results: %s", got)
	}

	p = reading(t, project.Options{}, "d/*", false)
	got := sent(t, top, p)
	if line, likely := p.Contents.Omitted(); got != "" || !likely || !strings.Contains(line, "--input d") {
		t.Errorf("a job that gets nothing added has %q, and the message %q, %t", got, line, likely)
	}
}

func TestNeedsAreRefused(t *testing.T) {
	for _, tt := range []struct{ name, pattern, line string }{
		{"too large", "d/*.bin", "/d"},
		{"unclear", "d/*.bin~", "/d"},
		{"code", "o", "/o"},
		{"outside", "../far/*", "far"},
		{"last results", "zorilla-last/task-*/v", "/zorilla-last"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			top := tree(t, "p", append(slices.Clip(outputWithCode), "p/.gitignore=d", "p/d/x.bin", "p/zorilla-last", "far/f")...)
			if tt.name == "too large" {
				check(t, os.Truncate("d/x.bin", 2<<30))
			}
			p := reading(t, project.Options{}, tt.pattern, true)
			got := sent(t, top, p)
			err := p.CheckInputs()
			if _, ok := errors.AsType[*project.MissingInputError](err); !ok || got != "" {
				t.Fatalf("got the files %q and the error %v, want only a refusal", got, err)
			}
			golden.Check(t, "", err)

			check(t, os.WriteFile(".zorillaignore", []byte(tt.line), 0o644))
			p = reading(t, project.Options{}, tt.pattern, true)
			if got, err := sent(t, top, p), p.CheckInputs(); got != "" || err != nil {
				t.Errorf("with the line %s, got the files %q and the error %v", tt.line, got, err)
			}
		})
	}
}
