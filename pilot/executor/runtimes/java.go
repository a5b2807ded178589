package runtimes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ErrNoJava is wrapped by the error of Prepare when no Java runtime of the
// machine is new enough. The error names those that were found.
var ErrNoJava = errors.New("no suitable Java runtime")

// JavaHint is the hint of errors that wrap ErrNoJava.
const JavaHint = "add --with openjdk, or --set 'setup=module load java' if the site has Java as a module"

// javaLack is the format of the item that a host without a suitable Java reports as missing.
const javaLack = "Java %d"

// JavaLack returns the item that a host reports as missing if it has no Java of at least the given release.
func JavaLack(release int) string { return fmt.Sprintf(javaLack, release) }

// ParseJavaLack is the inverse of [JavaLack]. It reports whether item has that form.
func ParseJavaLack(item string) (release int, ok bool) {
	_, err := fmt.Sscanf(item, javaLack, &release)
	return release, err == nil && release > 0 && item == JavaLack(release)
}

// Limits on the search for Java runtimes.
const (
	outputLimit = 64 << 10 // maximum bytes read from the output of java -version
	releaseSize = 64 << 10 // maximum bytes read from a release file
	jvmDirs     = 256      // maximum entries examined in a directory such as /usr/lib/jvm
)

// Java is one Java runtime.
type Java struct {
	Path    string // path of the java program, with symbolic links resolved
	Version int    // 8, 11, 17...
	From    string // where it was found: JAVA_HOME, PATH, or a directory
}

// Home returns the value of JAVA_HOME for the runtime.
func (j Java) Home() string { return filepath.Dir(filepath.Dir(j.Path)) }

func (j Java) String() string { return fmt.Sprintf("java %d at %s", j.Version, j.Path) }

// Finder finds the runtimes of one machine and caches the result. The zero value searches the standard
// locations. A Finder is safe for concurrent use, but its fields must not change after the first use.
type Finder struct {
	// Getenv replaces os.Getenv for JAVA_HOME and PATH.
	Getenv func(string) string
	// Dirs are searched for one JVM in each subdirectory. nil means the system's usual directories, such
	// as /usr/lib/jvm.
	Dirs []string
	// NoRun skips the runtimes that have no release file. Otherwise they are run to learn their version.
	NoRun bool
	// NoRunPreferred is like NoRun, but applies only to the preferred directories of [Finder.Java].
	NoRunPreferred bool
	// Question, if not nil, returns the context for one run of java -version, and a function to call after that
	// run. If the context ends first, the search fails with its cause.
	Question func(ctx context.Context, java string) (context.Context, func())

	mu       sync.Mutex
	found    []Java
	searched bool
}

// Java returns a Java runtime whose version is at least needed. The first choice is the java in preferred,
// which is a list of directories as in PATH. Otherwise it returns the machine's oldest suitable runtime,
// because an application was probably tested on the version that it was built for.
func (f *Finder) Java(ctx context.Context, needed int, preferred string) (Java, error) {
	if path, err := FindProgram("java", preferred); err == nil {
		s := search{seen: make(map[string]bool), noRun: f.NoRun || f.NoRunPreferred, question: f.Question}
		s.add(ctx, path, "PATH")
		if s.err != nil {
			return Java{}, s.err
		}
		if j, ok := choose(s.found, needed); ok {
			return j, nil
		}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.searched {
		found, err := f.findAll(ctx)
		if err != nil {
			return Java{}, err // do not cache an incomplete search
		}
		f.found = found
		f.searched = true
	}

	if j, ok := choose(f.found, needed); ok {
		return j, nil
	}
	return Java{}, f.notFoundError(needed)
}

func choose(all []Java, needed int) (Java, bool) {
	var best Java
	for _, j := range all {
		if j.Version >= needed && (best.Version == 0 || j.Version < best.Version) {
			best = j
		}
	}
	return best, best.Version != 0
}

func (f *Finder) notFoundError(needed int) error {
	where := strings.Join(append([]string{"JAVA_HOME", "PATH"}, f.dirs()...), ", ")
	all := slices.Clone(f.found)
	wanted := "java"
	if needed > 1 {
		wanted += " " + strconv.Itoa(needed)
	}
	if len(all) == 0 {
		return hint.Errorf(fmt.Errorf("%w: the program needs %s, but there is no java in %s", ErrNoJava, wanted, where), JavaHint)
	}

	sort.SliceStable(all, func(i, j int) bool { return all[i].Version > all[j].Version })
	const most = 4
	var found []string
	for i, j := range all {
		if i == most {
			found = append(found, fmt.Sprintf("%d older", len(all)-most))
			break
		}
		found = append(found, j.String())
	}
	err := fmt.Errorf("%w: the program needs %s, but a search of %s found only %s", ErrNoJava, wanted, where, strings.Join(found, ", "))
	return hint.Errorf(err, JavaHint)
}

func (f *Finder) getenv(key string) string {
	if f.Getenv != nil {
		return f.Getenv(key)
	}
	return os.Getenv(key)
}

func (f *Finder) dirs() []string {
	switch {
	case f.Dirs != nil:
		return f.Dirs
	case runtime.GOOS == "darwin":
		return []string{"/Library/Java/JavaVirtualMachines"}
	case runtime.GOOS == "windows":
		return nil
	}
	return []string{"/usr/lib/jvm"}
}

// findAll searches JAVA_HOME, PATH and the JVM directories for Java runtimes.
func (f *Finder) findAll(ctx context.Context) ([]Java, error) {
	s := search{seen: make(map[string]bool), noRun: f.NoRun, question: f.Question}
	name := "java"
	if runtime.GOOS == "windows" {
		name = "java.exe"
	}

	if home := f.getenv("JAVA_HOME"); home != "" {
		s.add(ctx, filepath.Join(home, "bin", name), "JAVA_HOME")
	}
	for _, d := range filepath.SplitList(f.getenv("PATH")) {
		if filepath.IsAbs(d) {
			s.add(ctx, filepath.Join(d, name), "PATH")
		}
	}

	for _, dir := range f.dirs() {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries[:min(len(entries), jvmDirs)] {
			for _, below := range []string{"bin", "Contents/Home/bin", "jre/bin"} {
				s.add(ctx, filepath.Join(dir, e.Name(), below, name), dir)
			}
		}
	}
	return s.found, s.err
}

type search struct {
	seen     map[string]bool
	found    []Java
	noRun    bool
	question func(context.Context, string) (context.Context, func()) // see [Finder]
	err      error                                                   // why the search is incomplete
}

// add examines one candidate. It skips a file that it has already seen under another name.
func (s *search) add(ctx context.Context, path, from string) {
	s.err = cmp.Or(s.err, context.Cause(ctx))
	real, err := filepath.EvalSymlinks(path)
	if err != nil || s.seen[real] || s.err != nil {
		return
	}
	s.seen[real] = true
	if fi, err := os.Stat(real); err != nil || !isProgram(fi) {
		return
	}

	v := ReleaseVersion(filepath.Dir(filepath.Dir(real)))
	if v == 0 && !s.noRun {
		v, s.err = s.queryVersion(ctx, real)
	}
	if v > 0 {
		s.found = append(s.found, Java{Path: real, Version: v, From: from})
	}
}

// ReleaseVersion reads the Java version from the release file of a Java home, which avoids starting a JVM.
// It returns 0 if it finds no version.
func ReleaseVersion(home string) int {
	for _, dir := range []string{home, filepath.Dir(home)} { // up to Java 8, a JRE is inside its JDK
		f, err := disk.OpenRegular(filepath.Join(dir, "release"))
		if err != nil {
			continue
		}
		b, _ := io.ReadAll(io.LimitReader(f, releaseSize))
		f.Close()
		for line := range strings.Lines(string(b)) {
			if v, ok := strings.CutPrefix(line, "JAVA_VERSION="); ok {
				if n := parseVersion(strings.Trim(strings.TrimSpace(v), `"`)); n > 0 {
					return n
				}
			}
		}
		if filepath.Base(home) != "jre" {
			break
		}
	}
	return 0
}

// parseVersion returns the major version of a string such as 17.0.15, 1.8.0_412 or 25-ea, or 0 if it
// cannot parse s.
func parseVersion(s string) int {
	s = strings.TrimPrefix(s, "1.")
	if i := strings.IndexFunc(s, func(r rune) bool { return r < '0' || r > '9' }); i >= 0 {
		s = s[:i]
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n > 1000 {
		return 0
	}
	return n
}

// queryVersion runs java -version and returns the major version, or 0 if the program fails. It returns an
// error if the program has not answered.
func (s *search) queryVersion(ctx context.Context, java string) (int, error) {
	if s.question != nil {
		var answered func()
		ctx, answered = s.question(ctx, java)
		defer answered()
	}

	cmd := exec.CommandContext(ctx, java, "-XX:-UsePerfData", "-version")
	out, err := output(cmd)
	if err != nil {
		return 0, context.Cause(ctx)
	}
	return PrintedVersion(out), nil
}

// PrintedVersion returns the major version in the output of java -version, or 0 if there is none.
func PrintedVersion(out []byte) int {
	for line := range bytes.Lines(out) {
		if _, rest, ok := strings.Cut(string(line), ` version "`); ok {
			return parseVersion(rest)
		}
	}
	return 0
}

// output runs a program without input and returns the first outputLimit bytes of its output. It does not
// wait for child processes that hold the pipe open.
func output(cmd *exec.Cmd) ([]byte, error) {
	var buf capped
	cmd.Stdout = &buf
	cmd.Stderr = &buf
	cmd.WaitDelay = 100 * time.Millisecond
	killGroup(cmd)
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	return buf.b, err
}

// capped is a writer that stores the first outputLimit bytes and discards the rest.
type capped struct{ b []byte }

func (c *capped) Write(p []byte) (int, error) {
	c.b = append(c.b, p[:min(len(p), outputLimit-len(c.b))]...)
	return len(p), nil
}
