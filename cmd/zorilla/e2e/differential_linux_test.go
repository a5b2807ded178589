package e2e_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

const (
	parallelSeeds   = 4
	commandTimeout  = 2 * time.Minute
	detailedReports = 30 // further failures are shown without the program and Zorilla's messages
)

// TestDifferential runs generated programs directly and under "zorilla run --out .", and compares
// output, exit status, files, modes and links. A difference is a failure unless it belongs to one
// of the classes in [permitted] and Zorilla has reported it. It also generates arguments that contain paths.
func TestDifferential(t *testing.T) {
	t.Parallel()
	first, last := seedRange(t)
	t.Run("local", func(t *testing.T) {
		newLab(t, labSetup{home: t.TempDir(), site: "url = 'local:'"}).test(t, first, last)
	})
	t.Run("ssh", func(t *testing.T) {
		newLab(t, sshSetup(t)).test(t, first, last)
	})
}

func seedRange(t *testing.T) (first, last uint64) {
	if testing.Short() {
		return long.Seeds(t, "1-2")
	}
	return long.Seeds(t, "1-8")
}

// A mode is one way to run a program under Zorilla.
type mode struct {
	name    string
	args    []string // the arguments of zorilla run
	dirs    []string // subdirectories of the output directory, one for each run of the program
	session bool
	script  bool // the output goes to jobStdout and jobStderr too
}

// modes returns the modes for a seed. Every other sweep has a second task, which runs
// in the same slot and must not see the changes of the first.
func modes(seed uint64) []mode {
	worker := mode{name: "worker", args: []string{"sh", plainScript}, dirs: []string{"worker-0"}}
	task := mode{name: "task", args: []string{"--array", "1-1", "sh", plainScript}, dirs: []string{"task-1"}}
	if seed%2 == 0 {
		task.args[1] = "1-2%1"
		task.dirs = append(task.dirs, "task-2")
	}
	script := mode{name: "job script", args: []string{jobScript}, dirs: worker.dirs, script: true}
	if seed%4 != 1 { // this halves the time of a run
		script = script.inSession()
	}
	return []mode{worker, task, script, []mode{worker, worker, task}[seed%3].inSession()}
}

// failsAsTask reports whether a program with the given outcome is a failed task, whose files are not put in place.
func (m mode) failsAsTask(o outcome) bool {
	return o.status != 0 && strings.HasPrefix(m.dirs[0], "task-")
}

func (m mode) inSession() mode {
	m.name += " in a session"
	m.session = true
	return m
}

// overlayfsSettings are the values of the site key overlayfs that select each kind of working directory.
var overlayfsSettings = []string{"always", "never"}

// overlayfsOf returns the setting for a seed. It changes slowly enough to be combined with all [modes].
func overlayfsOf(seed uint64) string { return overlayfsSettings[seed/4%2] }

// A labSetup describes the machines of a [lab].
type labSetup struct {
	home   string        // an empty directory for all of the user's files
	site   string        // the site's keys in the sites file
	net    *testbed.Net  // nil for the local site
	host   *testbed.Host // the site's host; may be nil
	prefix []string      // a command that starts each of the user's commands
}

// sshSetup starts a host for a lab.
func sshSetup(t *testing.T) labSetup {
	hosts := testbed.OddHosts(t, testbed.Oddity{Name: "lab"})
	host := hosts.Host("lab")
	site := fmt.Sprintf("url = 'ssh://%s@%s'\ncache = '20GB'\nuse = 'all'", host.User, host.Addr)
	return labSetup{home: t.TempDir(), site: site, net: hosts.Net, host: host}
}

// A lab is a user with one site, and a session on that site for each of the [overlayfsSettings].
type lab struct {
	labSetup
	sites string // the path of the sites file
	env   []string

	mu       sync.Mutex
	runs     int
	equal    int            // runs without any difference
	failures int            // runs with a difference that is not permitted
	found    map[string]int // number of runs with each class of permitted difference
}

// newBareLab returns a lab without sessions.
func newBareLab(t *testing.T, setup labSetup) *lab {
	requireZorilla(t)
	home, err := filepath.EvalSymlinks(setup.home)
	if err != nil {
		t.Fatal(err)
	}
	setup.home = home
	setup.prefix = slices.Concat(setup.prefix, withoutPrivileges(setup.net == nil))
	l := &lab{labSetup: setup, sites: filepath.Join(home, "sites.toml"), found: make(map[string]int)}
	tmp := filepath.Join(home, "tmp")
	l.env = []string{"PATH=" + os.Getenv("PATH"), "GORACE=" + os.Getenv("GORACE"), "HOME=" + home, "TMPDIR=" + tmp}
	if err := os.Mkdir(tmp, 0o700); err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprintf("[site.lab]\n%s\ncores = %d\nslots = %[2]d\n", l.site, parallelSeeds)
	if err := os.WriteFile(l.sites, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if l.net != nil {
		l.net.InstallKeys(t, home)
		finder := binary.New(binary.Options{})
		t.Cleanup(func() { finder.Close() })
		pilot, err := finder.Find(t.Context(), "linux/"+runtime.GOARCH)
		if err != nil {
			t.Fatal(err)
		}
		l.env = append(l.env, "ZORILLA_PILOT="+pilot.Path)
	}
	t.Cleanup(func() {
		if left, _ := filepath.Glob(filepath.Join(tmp, "*", "*")); len(left) > 0 {
			t.Errorf("files remain in the scratch directory: %q", left)
		}
	})
	return l
}

func newLab(t *testing.T, setup labSetup) *lab {
	l := newBareLab(t, setup)
	zorilla := func(args ...string) {
		out, err := l.execute(l.home, l.home, 0o022, append([]string{"zorilla"}, args...))
		if err != nil || out.status != 0 {
			t.Fatalf("zorilla %s: exit status %d, %v\n%s", args[0], out.status, err, out.stderr)
		}
	}
	for _, overlayfs := range overlayfsSettings {
		t.Cleanup(func() { zorilla("down", "-y", "--now", overlayfs) })
		zorilla("up", "--name", overlayfs, "--sites", l.sites, "--set", "overlayfs="+overlayfs)
	}
	return l
}

// withoutPrivileges returns a command prefix that makes root obey permissions, like the user at the site. A local site
// needs another user ID for that, because root cannot use overlayfs without its capabilities.
func withoutPrivileges(isLocal bool) []string {
	const caps = "-dac_override,-dac_read_search"
	asNobody := []string{"unshare", "--map-user=65534", "--map-group=65534"}
	switch {
	case os.Geteuid() != 0:
		return nil
	case isLocal && exec.Command(asNobody[0], append(asNobody[1:], "true")...).Run() == nil:
		return asNobody
	}
	return []string{"setpriv", "--inh-caps=" + caps, "--bounding-set=" + caps}
}

// An outcome is what a command printed, and how it ended.
type outcome struct {
	stdout string
	stderr string
	status int // 128+n for signal n
}

// execute runs a command in dir, with Zorilla's state in the directory state.
func (l *lab) execute(dir, state string, umask fs.FileMode, argv []string) (outcome, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	argv = append([]string{"sh", "-c", fmt.Sprintf(`umask %o && exec "$@"`, uint32(umask)), "sh"}, argv...)
	argv = slices.Concat(l.prefix, argv)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	if l.net != nil {
		cmd = l.net.Command(ctx, argv...)
	}
	var stdout, stderr bytes.Buffer
	cmd.Dir = dir
	cmd.Env = slices.Concat(l.env, []string{"XDG_STATE_HOME=" + state})
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.WaitDelay = commandTimeout
	err := cmd.Run()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		return outcome{}, fmt.Errorf("%s: %w\n%s", argv, cmp.Or(ctx.Err(), err), &stderr)
	}
	out := outcome{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
	if wait := cmd.ProcessState.Sys().(syscall.WaitStatus); wait.Signaled() {
		out.status = 128 + int(wait.Signal())
	}
	return out, nil
}

// test runs a range of seeds, and logs how often each class of difference was found.
func (l *lab) test(t *testing.T, first, last uint64) {
	seeds := make(chan uint64)
	var wg sync.WaitGroup
	for range parallelSeeds {
		wg.Go(func() {
			for seed := range seeds {
				l.testSeed(t, generate(seed))
			}
		})
	}
	for seed := first; seed <= last; seed++ {
		seeds <- seed
	}
	close(seeds)
	wg.Wait()

	summary := fmt.Sprintf("seeds %d-%d: %d runs, %d equal to the direct run, %d failed; runs with reported differences:", first, last, l.runs, l.equal, l.failures)
	for _, name := range classNames() {
		summary += fmt.Sprintf("\n%7d  %s", l.found[name], name)
	}
	t.Log(summary)
}

// testSeed runs a program in each mode.
func (l *lab) testSeed(t *testing.T, p *program) {
	s := &subject{lab: l, program: p, dir: filepath.Join(l.home, fmt.Sprint("seed-", p.seed)), direct: make(map[string]*result)}
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		t.Error(err)
		return
	}
	defer os.RemoveAll(s.dir)
	for _, m := range modes(p.seed) {
		c, err := s.compare(m)
		if err != nil {
			c = &comparison{faults: []string{err.Error()}}
		}
		l.record(t, p, m, c)
	}

	if err := errors.Join(l.testArguments(t, p.seed, filepath.Join(s.dir, "arguments")), l.testCanary(t, p.seed, filepath.Join(s.dir, "canary"))); err != nil {
		t.Errorf("seed %d: %v", p.seed, err)
	}

	m := modes(p.seed)[0].inSession()
	m.name += ", for the second time"
	c, err := s.compareSecond(m)
	if err != nil {
		c = &comparison{faults: []string{err.Error()}}
	}
	if c != nil {
		l.record(t, p, m, c)
	}
}

func (l *lab) record(t *testing.T, p *program, m mode, c *comparison) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runs++
	for class := range c.classes {
		l.found[class]++
	}
	if len(c.faults) == 0 {
		if len(c.classes) == 0 {
			l.equal++
		}
		return
	}
	replay := fmt.Sprintf("%s=%d go test ./cmd/zorilla/e2e -run '^%s$'", long.SeedsVariable, p.seed, t.Name())
	if os.Getenv(testbed.Env) != "" {
		replay = "ZORILLA_LONG=1 " + testbed.Env + "=install " + replay
	}
	text := fmt.Sprintf("seed %d, %s, overlayfs %s:\n%s\nreplay: %s", p.seed, m.name, overlayfsOf(p.seed), strings.Join(c.faults, "\n"), replay)
	l.failures++
	if l.failures <= detailedReports {
		text += fmt.Sprintf("\n%s# zorilla run --out . %s\n%s", p, strings.Join(m.args, " "), c.report)
	}
	t.Error(text)
}

// A subject is one program with the directory for its runs.
type subject struct {
	*lab
	*program
	dir    string
	copies int
	direct map[string]*result // results of direct runs, by the names of the omitted files
}

// A result is the outcome of a command, and the project before and after it.
type result struct {
	outcome
	before tree
	after  tree
	out    tree // Zorilla's output directory
}

// run runs a command in a new copy of the project that lacks the files in omit.
func (s *subject) run(state string, omit []string, argv ...string) (*result, error) {
	dir, err := s.newCopy(omit)
	if err != nil {
		return nil, err
	}
	return s.runIn(dir, state, argv...)
}

// newCopy returns the directory of a new copy of the project that lacks the files in omit.
func (s *subject) newCopy(omit []string) (string, error) {
	s.copies++
	dir := filepath.Join(s.dir, strconv.Itoa(s.copies))
	return dir, s.create(dir, omit)
}

// runIn runs a command in a copy of the project.
func (s *subject) runIn(dir, state string, argv ...string) (*result, error) {
	before, err := readTree(dir)
	if err != nil {
		return nil, err
	}
	out, err := s.execute(dir, state, s.umask, argv)
	if err != nil {
		return nil, err
	}
	after, err := readTree(dir)
	if err != nil {
		return nil, err
	}
	r := &result{outcome: out, before: before, after: after}
	if last := after["zorilla-last"]; last != nil {
		delete(after, "zorilla-last")
		r.out = after.cut(last.text)
		after.cut("zorilla-runs")
	}
	return r, nil
}

// runDirectly runs the program without Zorilla. The result is cached.
func (s *subject) runDirectly(omit []string) (r *result, err error) {
	key := strings.Join(omit, " ")
	if s.direct[key] == nil {
		s.direct[key], err = s.run(s.dir, omit, "sh", plainScript)
	}
	return s.direct[key], err
}

// compare runs the program in one mode and compares the result with that of a direct run.
func (s *subject) compare(m mode) (*comparison, error) {
	state := s.dir
	site := []string{"--sites", s.sites, "--set", "overlayfs=" + overlayfsOf(s.seed)}
	if m.session {
		state = s.home
		site = []string{"--session", overlayfsOf(s.seed)}
	}
	got, err := s.run(state, nil, slices.Concat([]string{"zorilla", "run", "--out", "."}, site, m.args)...)
	if err != nil {
		return nil, err
	}
	c := newComparison(m, s.umask, got)

	// A program that lacks an input may do anything. So it is compared with
	// a direct run that lacks exactly the files that Zorilla has named.
	omit := slices.DeleteFunc(slices.Clone(s.ignored), func(name string) bool { return !c.reported(ignoredFile, name) })
	want, err := s.runDirectly(omit)
	if err != nil {
		return nil, err
	}
	complete, err := s.runDirectly(nil)
	if err != nil {
		return nil, err
	}
	c.check(want, complete, omit)
	return c, nil
}

// compareSecond runs the program twice in a session and twice directly, and compares the second runs. Git ignores
// every file that the program creates. The result is nil if the first runs differ already.
func (s *subject) compareSecond(m mode) (*comparison, error) {
	rules := "*\n"
	for _, f := range s.project {
		if !slices.Contains(s.ignored, f.name) {
			rules += "!/" + f.name + "\n"
		}
	}
	var dirs [2]string
	for i := range dirs {
		dir, err := s.newCopy(s.ignored)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, ".gitignore"), []byte(rules), 0o644)
		}
		if err != nil {
			return nil, err
		}
		dirs[i] = dir
	}

	compareNext := func() (*comparison, error) {
		want, err := s.runIn(dirs[0], s.dir, "sh", plainScript)
		if err != nil {
			return nil, err
		}
		got, err := s.runIn(dirs[1], s.home, slices.Concat([]string{"zorilla", "run", "--out", ".", "--session", overlayfsOf(s.seed)}, m.args)...)
		if err != nil {
			return nil, err
		}
		c := newComparison(m, s.umask, got)
		c.check(want, want, nil)
		return c, nil
	}

	first, err := compareNext()
	switch {
	case err != nil || len(first.faults) > 0:
		return first, err
	case len(first.classes) > 0:
		return nil, nil
	}
	return compareNext()
}

// A tree has the entries below a directory by their relative paths.
type tree map[string]*entry

// An entry is a file of any type.
type entry struct {
	mode  fs.FileMode
	text  string // the content of a regular file, or the target of a link
	inode uint64
	names int // the number of hard links
}

// readTree reads everything below dir. It gives the owner access to entries that deny it.
// An absolute link into dir is recorded as the relative link to the same place.
func readTree(dir string) (tree, error) {
	t := make(tree)
	modes := make(map[uint64]fs.FileMode) // before the change, for other hard links
	err := filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error {
		if err != nil || file == dir {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		e := &entry{inode: stat.Ino, names: int(stat.Nlink)}
		e.mode = cmp.Or(modes[e.inode], info.Mode())
		modes[e.inode] = e.mode
		t[file[len(dir)+1:]] = e
		switch {
		case info.IsDir() && info.Mode()&0o700 != 0o700:
			return os.Chmod(file, 0o700)
		case info.Mode().IsRegular():
			if info.Mode()&0o400 == 0 {
				os.Chmod(file, 0o400) // a failure shows in ReadFile
			}
			data, err := os.ReadFile(file)
			e.text = string(data)
			return err
		case info.Mode()&fs.ModeSymlink != 0:
			e.text, err = os.Readlink(file)
			if err == nil && within(dir, e.text) {
				e.text, err = filepath.Rel(filepath.Dir(file), e.text)
			}
			return err
		}
		return nil
	})
	return t, err
}

// cut removes a directory from the tree and returns what was in it.
func (t tree) cut(dir string) tree {
	sub := make(tree)
	for name, e := range t {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			sub[rest] = e
			delete(t, name)
		}
	}
	delete(t, dir)
	return sub
}

// union returns the paths of all trees in order.
func union(trees ...tree) []string {
	all := make(tree)
	for _, t := range trees {
		maps.Copy(all, t)
	}
	return slices.Sorted(maps.Keys(all))
}

// sameContent reports whether two entries are equal except for their permissions. Nil is a missing entry.
func sameContent(a, b *entry) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.mode.Type() == b.mode.Type() && a.text == b.text
}

// same reports whether two entries are equal.
func same(a, b *entry) bool { return sameContent(a, b) && (a == nil || a.mode == b.mode) }

func (e *entry) String() string {
	if e == nil {
		return "nothing"
	}
	return fmt.Sprintf("%v %s", e.mode, excerpt(e.text))
}

func excerpt(text string) string {
	if len(text) <= 120 {
		return strconv.Quote(text)
	}
	return fmt.Sprintf("%q...%q (%d bytes)", text[:50], text[len(text)-50:], len(text))
}
