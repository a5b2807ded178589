package e2e_test

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/docs"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// A class is a kind of difference from a local run that Zorilla may cause if it reports it.
// Each class is a row of the table in cmd/zorilla/docs/differences.md.
type class struct {
	name    string // the first column of that table
	message string // a part of the line that must name the file
	covers  func(d difference) bool
}

// A difference is a path that is not the same after a direct run and after a run under Zorilla.
// A nil entry is a path that does not exist.
type difference struct {
	name   string
	before *entry
	want   *entry // after the direct run
	got    *entry
	kept   *entry // in the output directory
	beside *entry // in the project, as NAME.zorilla-RUN
	umask  fs.FileMode
}

// withheld reports whether the path is unchanged and the program's version is in the output directory.
func (d difference) withheld() bool {
	return same(d.got, d.before) && (d.want == nil || d.want.mode.IsDir() || sameContent(d.want, d.kept))
}

// ignoredFile is checked by a direct run without the file; see [subject.compare].
var ignoredFile = class{"ignored file", project.OmittedPrefix, func(difference) bool { return false }}

var permitted = []class{
	ignoredFile,
	{"file that the program did not see", inplace.ReasonNotReplaced, func(d difference) bool {
		return same(d.got, d.before) && sameContent(d.want, d.beside)
	}},
	{"directory in place of such a file", inplace.ReasonFileInTheWay, difference.withheld},
	{"removed directory that is not empty", inplace.ReasonNotEmpty, difference.withheld},
	{"code from another machine", inplace.ReasonRemoteCode, difference.withheld},
	{"settings removed on another machine", inplace.ReasonRemovesSettings, difference.withheld},
	{"files that other programs obey", inplace.ReasonVersionControl, difference.withheld},
	{"files that other programs obey", inplace.ReasonSettings, difference.withheld},
	{"link out of the project, pipe, socket or device", results.SkippedWarning, func(d difference) bool {
		if d.want == nil || (d.got != nil && !same(d.got, d.before)) {
			return false
		}
		return d.want.mode.Type() == fs.ModeNamedPipe || (d.want.mode.Type() == fs.ModeSymlink && mayLeadOutside(d.name, d.want.text))
	}},
	{"same text appended by several tasks", inplace.ReasonAppended, difference.withheld},
	{"permissions", inplace.ReasonPermissions, func(d difference) bool {
		if d.got == nil || !sameContent(d.want, d.got) {
			return false
		}
		mayLose := d.umask | fs.ModeSetgid | fs.ModeSticky
		if d.want.names > 1 && !d.want.mode.IsDir() { // hard links share one mode
			mayLose |= 0o077
		}
		if d.before != nil {
			mayLose |= 0o077 &^ d.before.mode
		}
		return d.got.mode&^d.want.mode == 0 && d.want.mode&^d.got.mode&^mayLose == 0
	}},
}

// classNames returns the names of the permitted classes. A class with several messages is listed once.
func classNames() []string {
	var names []string
	for _, c := range permitted {
		names = append(names, c.name)
	}
	return slices.Compact(names)
}

// mayLeadOutside reports whether a link could leave the project, through other links or on Windows.
func mayLeadOutside(name, target string) bool {
	return path.IsAbs(target) || !filepath.IsLocal(path.Join(path.Dir(name), target)) || strings.Contains(target, `\`) ||
		strings.Contains(strings.TrimLeft(target, "./"), "..")
}

// TestDifferencesAreDocumented checks that the table in the guide lists exactly the permitted classes.
func TestDifferencesAreDocumented(t *testing.T) {
	page, _ := docs.Page("differences")
	_, table, _ := strings.Cut(page, "\n|---")
	var got []string
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]+) \|`).FindAllStringSubmatch(table, -1) {
		got = append(got, row[1])
	}
	want := classNames()
	if !slices.Equal(got, want) {
		t.Errorf("the guide lists:\n%s\n\nthe test permits:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// A comparison sorts the differences of one run under Zorilla into permitted ones and faults.
type comparison struct {
	mode   mode
	umask  fs.FileMode
	got    *result
	report string // Zorilla's messages

	classes map[string]bool
	faults  []string
}

var (
	messageLine = regexp.MustCompile(`zorilla: .*\n(  .*\n)*`)
	besideName  = regexp.MustCompile(`\.zorilla-[a-z2-7]{8}(/|$)`)
)

func newComparison(m mode, umask fs.FileMode, got *result) *comparison {
	report := strings.Join(messageLine.FindAllString(got.stderr, -1), "")
	return &comparison{mode: m, umask: umask, got: got, report: report, classes: make(map[string]bool)}
}

func (c *comparison) faultf(format string, args ...any) {
	c.faults = append(c.faults, fmt.Sprintf(format, args...))
}

// reported reports whether a message of the class names the path or a directory that contains it.
// The message may name the copy in the output directory.
func (c *comparison) reported(cl class, name string) bool {
	for line := range strings.Lines(c.report) {
		if !strings.Contains(line, cl.message) {
			continue
		}
		for p := name; p != "."; p = path.Dir(p) {
			if mentions(line, p) || mentions(line, staging.ResultName(p)) {
				return true
			}
		}
	}
	return false
}

// mentions reports whether a line has a whole path, alone or below the directory of a worker or task.
func mentions(line, name string) bool {
	shown := strings.Trim(format.Shown(name), `"`)
	end := `/?[ ",;:\n]`
	if i := strings.Index(shown, longName); i >= 0 { // a message may shorten it
		shown = shown[:i+len(longName)/4]
		end = ""
	}
	return regexp.MustCompile(`([ "]|(task|worker)-\w+/)` + regexp.QuoteMeta(shown) + end).MatchString(line)
}

// check compares the run with want, a direct run without the ignored files in omit.
// Complete is a direct run with all files.
func (c *comparison) check(want, complete *result, omit []string) {
	c.checkOutput(want.outcome)
	if c.mode.failsAsTask(want.outcome) {
		c.checkFailedTask(want)
		return
	}

	// The omitted files and their directories must remain unchanged in the project.
	files := maps.Clone(want.after)
	for _, name := range omit {
		for p := name; p != "." && files[p] == nil; p = path.Dir(p) {
			files[p] = c.got.before[p]
		}
	}
	differs := func(name string) bool { return !same(files[name], complete.after[name]) }
	if want.outcome != complete.outcome || slices.ContainsFunc(union(files, complete.after), differs) {
		c.classes[ignoredFile.name] = true
	}
	if c.mode.script {
		files[jobStdout] = &entry{mode: 0o666 &^ c.umask, text: want.stdout}
		files[jobStderr] = &entry{mode: 0o666 &^ c.umask, text: want.stderr}
	}
	equal := c.checkFiles(files)
	c.checkHardLinks(equal, want.after)
}

// checkFailedTask checks that the project is unchanged, and that the files in the task's directory have the right content.
func (c *comparison) checkFailedTask(want *result) {
	for _, name := range union(c.got.before, c.got.after) {
		if !same(c.got.before[name], c.got.after[name]) {
			c.faultf("a failed task has changed %q from %v to %v", name, c.got.before[name], c.got.after[name])
		}
	}

	for name, e := range want.after {
		kept := c.got.out[c.mode.dirs[0]+"/"+staging.ResultName(name)]
		if kept != nil && kept.mode.IsRegular() && e.mode.IsRegular() && kept.text != e.text {
			c.faultf("%q is %v in the task's directory, want %v", name, kept, e)
		}
	}
}

func (c *comparison) checkOutput(want outcome) {
	// A conflict or a withheld change turns a success into a failure.
	has := func(text string) bool { return strings.Contains(c.report, text) }
	conflicts := slices.ContainsFunc([]string{inplace.ReasonNotReplaced, inplace.ReasonFileInTheWay, inplace.ReasonAppended}, has)
	withholds := slices.ContainsFunc([]string{
		inplace.ReasonRemoteCode, inplace.ReasonRemovesSettings, inplace.ReasonVersionControl, inplace.ReasonSettings,
		inplace.ReasonNotEmpty, inplace.ReasonPartialCopy, results.SkippedWarning + ": " + wire.AbsentLink.String(),
	}, has)
	if want.status == 0 && (conflicts || withholds) {
		want.status = record.ExitSites
	}

	if c.got.status != want.status {
		c.faultf("exit status %d, want %d", c.got.status, want.status)
	}
	if c.mode.dirs[0] == "worker-0" && c.got.stdout != want.stdout {
		c.faultf("standard output is %s, want %s", excerpt(c.got.stdout), excerpt(want.stdout))
	}
	checkFile := func(name, want string) {
		got := c.got.out[name]
		if (got == nil && want != "") || (got != nil && got.text != want) {
			c.faultf("%s is %v, want %s", name, got, excerpt(want))
		}
	}
	for _, dir := range c.mode.dirs {
		checkFile(dir+"/stdout", want.stdout)
		checkFile(dir+"/stderr", want.stderr)
	}
}

// checkFiles compares the project with want, and returns the paths that have the right content.
func (c *comparison) checkFiles(want tree) (equal []string) {
	got := make(tree)
	beside := make(tree)
	for name, e := range c.got.after {
		if besideName.MatchString(name) {
			beside[strings.TrimSuffix(besideName.ReplaceAllString(name, "/"), "/")] = e
		} else {
			got[name] = e
		}
	}
	for _, name := range union(want, got, beside) {
		d := difference{name: name, before: c.got.before[name], want: want[name], got: got[name], beside: beside[name], umask: c.umask}
		d.kept = c.got.out[c.mode.dirs[0]+"/"+staging.ResultName(name)]
		if sameContent(d.want, d.got) {
			equal = append(equal, name)
		}
		if same(d.want, d.got) && d.beside == nil {
			continue
		}
		i := slices.IndexFunc(permitted, func(cl class) bool { return cl.covers(d) && c.reported(cl, name) })
		if i < 0 {
			c.faultf("%q is %v, want %v (before: %v; in the output directory: %v; beside it: %v)", name, d.got, d.want, d.before, d.kept, d.beside)
			continue
		}
		c.classes[permitted[i].name] = true
	}
	return equal
}

// checkHardLinks checks that two of the paths are one file exactly if they are in want.
func (c *comparison) checkHardLinks(names []string, want tree) {
	names = slices.DeleteFunc(names, func(name string) bool { return want[name] == nil || !want[name].mode.IsRegular() })
	for i, a := range names {
		for _, b := range names[:i] {
			linked := c.got.after[a].inode == c.got.after[b].inode
			if linked != (want[a].inode == want[b].inode) {
				c.faultf("%q and %q: hard link is %t, want %t", a, b, linked, !linked)
			}
		}
	}
}
