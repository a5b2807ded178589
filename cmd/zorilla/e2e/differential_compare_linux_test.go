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

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
)

// A verdict is the way in which a run has passed or failed its comparison with a direct run.
type verdict string

const (
	identical        verdict = "status 0, identical"
	fewerPermissions verdict = "status 0, identical except for reduced permissions"
	programFailed    verdict = "the program's own failure"
	refused          verdict = "refused before the start"
	incomplete       verdict = "status 3"
	faulty           verdict = "FAULT"
)

// A cause justifies a refusal or status 3. The test derives it from the program and its direct run, and never from
// Zorilla's messages.
type cause string

const (
	privateVariable cause = "a variable that may not be sent"
	noMount         cause = "the project's path in a program that cannot have the mount"
	unsentFile      cause = "a change of an ignored file"
	obeyedFile      cause = "a file that other programs obey"
	remoteCode      cause = "code or settings from another machine"
	outwardLink     cause = "a link that may leave the project"
	namedPipe       cause = "a named pipe"
	appendedTwice   cause = "two tasks appended to one file"
)

// A comparison judges one run under Zorilla by a direct run of the same program.
type comparison struct {
	*program
	mode     mode
	isRemote bool
	want     *result
	got      *result

	reduced bool           // a result has fewer permissions than after the direct run
	causes  map[cause]bool // the causes of a refusal, or of the results that are not in place
	faults  []string
}

func newComparison(p *program, m mode, isRemote bool, want, got *result) *comparison {
	return &comparison{program: p, mode: m, isRemote: isRemote, want: want, got: got, causes: make(map[cause]bool)}
}

func (c *comparison) faultf(format string, args ...any) {
	c.faults = append(c.faults, fmt.Sprintf(format, args...))
}

// judge compares the two runs. It adds to c.faults exactly if it returns [faulty].
func (c *comparison) judge() verdict {
	hasStarted := c.got.out[c.mode.dirs[0]] != nil || c.got.out["report.json"] != nil
	isRefused := c.got.status == record.ExitUsage && !hasStarted
	if isRefused {
		c.checkRefusal()
	} else {
		c.checkRun()
	}

	switch {
	case len(c.faults) > 0:
		return faulty
	case isRefused:
		return refused
	case c.want.status != 0:
		return programFailed
	case len(c.causes) > 0:
		return incomplete
	case c.reduced:
		return fewerPermissions
	}
	return identical
}

// checkRefusal checks that a refusal has a cause, and has changed nothing.
func (c *comparison) checkRefusal() {
	needsFlag := c.isRemote && !c.mode.script // a job script gets its variables as under sbatch
	if needsFlag && strings.Contains(c.body, pathVariable) {
		c.causes[privateVariable] = true
	}
	if c.isRemote && strings.Contains(c.body, unmountableCommand) {
		c.causes[noMount] = true
	}
	if len(c.causes) == 0 {
		c.faultf("the run was refused without a cause")
	}
	c.checkUnchanged()
}

func (c *comparison) checkUnchanged() {
	for _, name := range union(c.got.before, c.got.after) {
		if !same(c.got.before[name], c.got.after[name]) {
			c.faultf("%q has changed from %v to %v", name, c.got.before[name], c.got.after[name])
		}
	}
}

// checkRun checks the output, the files and the status of a run that has started.
func (c *comparison) checkRun() {
	c.checkOutput()
	if c.mode.failsAsTask(c.want.outcome) {
		c.checkFailedTask()
	} else {
		c.checkFiles()
	}

	if c.got.status == record.ExitSites && slices.ContainsFunc(c.ignored, c.triesToRemove) {
		c.causes[unsentFile] = true // a worker cannot show that the removal would fail
	}

	status := c.want.status
	if status == 0 && len(c.causes) > 0 {
		status = record.ExitSites
	}
	if c.got.status != status {
		c.faultf("exit status %d, want %d; causes: %q", c.got.status, status, slices.Sorted(maps.Keys(c.causes)))
	}
}

// triesToRemove reports whether the program calls rm for a file that remains after the direct run.
func (c *comparison) triesToRemove(name string) bool {
	hasRemoval := strings.Contains(c.body, "rm -f "+local(name)) || strings.Contains(c.body, "rm -rf "+local(path.Dir(name)))
	return hasRemoval && c.want.after[name] != nil
}

func (c *comparison) checkOutput() {
	if c.mode.dirs[0] == "worker-0" && c.got.stdout != c.want.stdout {
		c.faultf("standard output is %s", firstDifference(c.got.stdout, c.want.stdout))
		return
	}

	checkFile := func(name, want string) {
		var got string
		if e := c.got.out[name]; e != nil {
			got = e.text
		}
		if got != want {
			c.faultf("%s is %s", name, firstDifference(got, want))
		}
	}
	for _, dir := range c.mode.dirs {
		checkFile(dir+"/stdout", c.want.stdout)
		checkFile(dir+"/stderr", c.want.stderr)
	}
}

// firstDifference shows two texts from the first line in which they differ.
func firstDifference(got, want string) string {
	start := 0
	for i := 0; i < min(len(got), len(want)) && got[i] == want[i]; i++ {
		if got[i] == '\n' {
			start = i + 1
		}
	}
	return fmt.Sprintf("%s from byte %d, want %s", excerpt(got[start:]), start, excerpt(want[start:]))
}

// checkFailedTask checks that the project is unchanged, and that the files in the task's directory have the right content.
// A file that was not sent lacks its old part there.
func (c *comparison) checkFailedTask() {
	c.checkUnchanged()
	for name, e := range c.want.after {
		kept := c.kept(name)
		areFiles := kept != nil && kept.mode.IsRegular() && e.mode.IsRegular()
		if areFiles && kept.text != e.text && c.ownCause(name) != unsentFile {
			c.faultf("%q is %v in the task's directory, want %v", name, kept, e)
		}
	}
}

// kept returns the version of a result that is in the output directory, or nil.
func (c *comparison) kept(name string) *entry {
	return c.got.out[c.mode.dirs[0]+"/"+staging.ResultName(name)]
}

// besideName matches the suffix of a result that is stored next to a file of the user.
var besideName = regexp.MustCompile(`\.zorilla-[a-z2-7]{8}(/|$)`)

// checkFiles compares the two projects. A result that is not in place needs a cause. The user's file must then be
// unchanged, and the program's file must not be lost.
func (c *comparison) checkFiles() {
	want := maps.Clone(c.want.after)
	if c.mode.script {
		want[jobStdout] = &entry{mode: 0o666 &^ c.umask, text: c.want.stdout}
		want[jobStderr] = &entry{mode: 0o666 &^ c.umask, text: c.want.stderr}
	}

	got := make(tree)
	beside := make(tree)
	for name, e := range c.got.after {
		if besideName.MatchString(name) {
			beside[strings.TrimSuffix(besideName.ReplaceAllString(name, "/"), "/")] = e
		} else {
			got[name] = e
		}
	}

	var inPlace []string
	for _, name := range union(want, got, beside) {
		before := c.got.before[name]
		isReduced := c.isSafelyReduced(before, want[name], got[name])
		if beside[name] == nil && (same(want[name], got[name]) || isReduced) {
			inPlace = append(inPlace, name)
			c.reduced = c.reduced || isReduced
			continue
		}

		why := c.causeFor(name)
		isFile := want[name] != nil && want[name].mode.IsRegular()
		isSaved := slices.ContainsFunc([]*entry{got[name], beside[name], c.kept(name)}, func(e *entry) bool { return sameContent(want[name], e) })
		isNewFromUnsent := before == nil && why == unsentFile // such as a file that would keep the mode of an ignored one
		isIntact := got[name] == nil || same(got[name], before) || isNewFromUnsent
		isLost := isFile && !isSaved && why != unsentFile // without that file, the program cannot compute its result
		if why == "" || !isIntact || isLost {
			c.faultf("%q is %v, want %v (before: %v; in the output directory: %v; beside it: %v)",
				name, got[name], want[name], before, c.kept(name), beside[name])
			continue
		}
		c.causes[why] = true
	}
	c.checkHardLinks(inPlace)
}

// isSafelyReduced reports whether got differs from want only by permissions that Zorilla withholds for safety: those
// that the umask forbids, the special bits, and new access for other users to an existing file.
func (c *comparison) isSafelyReduced(before, want, got *entry) bool {
	if !sameContent(want, got) || same(want, got) {
		return false
	}

	mayLose := c.umask | fs.ModeSetgid | fs.ModeSticky
	if want.names > 1 && !want.mode.IsDir() { // hard links share one mode
		mayLose |= 0o077
	}
	if before != nil {
		mayLose |= 0o077 &^ before.mode
	}
	gained := got.mode &^ want.mode
	lost := want.mode &^ got.mode
	return gained == 0 && lost&^mayLose == 0
}

// checkHardLinks checks that two of the paths are one file exactly if they are so after the direct run.
func (c *comparison) checkHardLinks(names []string) {
	want := c.want.after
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

// causeFor returns the cause for which the change of a path may be withheld, or "". If the program has removed or
// replaced a directory, a cause at its top or among its files applies to the directory too.
func (c *comparison) causeFor(name string) cause {
	if c.isMovedIgnored(c.want.after[name]) && !same(c.want.before[name], c.want.after[name]) {
		return unsentFile // whatever applies to its new directory
	}
	for _, other := range union(c.want.before, c.want.after) {
		isRelated := within(name, other) || within(other, name)
		if !isRelated || same(c.want.before[other], c.want.after[other]) {
			continue
		}
		if why := c.ownCause(other); why != "" {
			return why
		}
	}
	return ""
}

// ownCause is like [comparison.causeFor] for a path that the program has changed, without regard to other paths.
func (c *comparison) ownCause(name string) cause {
	before := c.want.before[name]
	after := c.want.after[name]
	isLink := after != nil && after.mode.Type() == fs.ModeSymlink
	paths := []string{name}
	if isLink {
		paths = append(paths, path.Join(path.Dir(name), after.text))
	}
	for other, e := range c.want.after { // the names of one file are placed or withheld together
		if after != nil && e.inode == after.inode {
			paths = append(paths, other)
		}
	}

	switch {
	case slices.Contains(c.ignored, name), c.isMovedIgnored(after):
		return unsentFile
	case isLink && mayLeadOutside(name, after.text):
		return outwardLink
	case after != nil && after.mode.Type() == fs.ModeNamedPipe:
		return namedPipe
	case slices.ContainsFunc(paths, obeyedName.MatchString):
		return obeyedFile
	case c.isRemote && slices.ContainsFunc(paths, c.isCode):
		return remoteCode
	case len(c.mode.dirs) > 1 && c.looksAppended(paths, before, after):
		return appendedTwice
	}
	return ""
}

// isMovedIgnored reports whether an entry after the direct run is an ignored file, perhaps with another path.
func (c *comparison) isMovedIgnored(e *entry) bool {
	return e != nil && slices.ContainsFunc(c.ignored, func(name string) bool {
		original := c.want.before[name]
		return original != nil && original.inode == e.inode
	})
}

// Patterns for the generated paths that other programs obey, and for those that count as code or settings.
var (
	obeyedName = regexp.MustCompile(`(^|/)\.(git|envrc)(/|$)`)
	codeName   = regexp.MustCompile(`(^|/)(\.hidden|tool\.sh|module\.py|Makefile)(/|$)`)
)

// isCode reports whether a path has the name of code, or is a program before or after the direct run.
func (c *comparison) isCode(name string) bool {
	isProgram := func(e *entry) bool {
		if e == nil || !e.mode.IsRegular() {
			return false
		}
		return e.mode&0o111 != 0 || strings.HasPrefix(e.text, "#!")
	}
	return codeName.MatchString(name) || isProgram(c.want.before[name]) || isProgram(c.want.after[name])
}

// looksAppended reports whether a file has grown at its end, or the program appends to one of its names.
func (c *comparison) looksAppended(names []string, before, after *entry) bool {
	if after == nil || !after.mode.IsRegular() {
		return false
	}
	hadText := before != nil && before.text != ""
	hasGrown := hadText && len(after.text) > len(before.text) && strings.HasPrefix(after.text, before.text)
	return hasGrown || slices.ContainsFunc(names, c.appendsTo)
}

// appendsTo reports whether a path with the same last element follows ">>" in the program, which may rename its directory.
func (p *program) appendsTo(name string) bool {
	base := strings.Trim(shellquote.Word("/"+path.Base(name)), "'")
	for _, rest := range strings.Split(p.body, ">>")[1:] {
		word, _, _ := strings.Cut(rest, ";")
		if strings.HasSuffix("/"+strings.TrimSuffix(word, "'"), base) {
			return true
		}
	}
	return false
}

// mayLeadOutside reports whether a link could leave the project, through other links or on Windows.
func mayLeadOutside(name, target string) bool {
	leaves := path.IsAbs(target) || !filepath.IsLocal(path.Join(path.Dir(name), target))
	climbsAfterName := strings.Contains(strings.TrimLeft(target, "./"), "..")
	return leaves || climbsAfterName || strings.Contains(target, `\`)
}
