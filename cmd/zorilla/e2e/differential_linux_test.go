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
	"regexp"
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
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const (
	parallelSeeds   = 4
	commandTimeout  = 2 * time.Minute
	detailedReports = 30 // further failures are shown without the program and Zorilla's messages
)

// TestDifferential runs generated programs directly and under "zorilla run --out .", and compares output, exit status,
// files, modes and links. With status 0, only owners, times, and permissions that were reduced for safety may differ.
// Any other difference needs a refusal before the start or status 3, and those need a [cause].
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
		return long.Seeds(t, "1-8")
	}
	return long.Seeds(t, "1-16")
}

// A mode is one way to run a program under Zorilla.
type mode struct {
	name    string
	args    []string // the arguments of zorilla run
	dirs    []string // subdirectories of the output directory, one for each run of the program
	session bool
	script  bool // the output goes to jobStdout and jobStderr too
	repeats bool // the program runs again on its own results, which git ignores
}

var (
	asWorker = mode{name: "worker", args: []string{"sh", plainScript}, dirs: []string{"worker-0"}}
	asTask   = mode{name: "task", args: []string{"--array", "1-1", "sh", plainScript}, dirs: []string{"task-1"}}
	asScript = mode{name: "job script", args: []string{jobScript}, dirs: asWorker.dirs, script: true}
	asRepeat = mode{name: "repeated worker", args: asWorker.args, dirs: asWorker.dirs, repeats: true}

	// The second task runs in the same slot, and must not see the changes of the first.
	asTwoTasks = mode{name: "two tasks", args: []string{"--array", "1-2%1", "sh", plainScript}, dirs: []string{"task-1", "task-2"}}
)

// modes has the mode of each seed in turn. Most use a session, which halves the time of a run.
var modes = []mode{
	asWorker, asWorker.inSession(), asTask, asTask.inSession(),
	asScript, asScript.inSession(), asTwoTasks.inSession(), asRepeat.inSession(),
}

func modeOf(seed uint64) mode { return modes[seed%uint64(len(modes))] }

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
func overlayfsOf(seed uint64) string { return overlayfsSettings[seed/uint64(len(modes))%2] }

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

	// A project whose nearest directory on the host is /tmp gets no mount, so the host has an empty home at the same path.
	home := t.TempDir()
	if out, err := host.ExecAs(t.Context(), host.User, "mkdir", "-p", home); err != nil {
		t.Fatalf("create %s on the host: %v\n%s", home, err, out)
	}
	t.Cleanup(func() { host.ExecAs(context.Background(), host.User, "rmdir", home, filepath.Dir(home)) })
	return labSetup{home: home, site: site, net: hosts.Net, host: host}
}

// A lab is a user with one site, and a session on that site for each of the [overlayfsSettings].
type lab struct {
	labSetup
	sites string // the path of the sites file
	env   []string

	mu       sync.Mutex
	verdicts map[verdict]int // the number of runs with each verdict
	causes   map[cause]int   // the number of refused or incomplete runs with each cause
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
	l := &lab{
		labSetup: setup,
		sites:    filepath.Join(home, "sites.toml"),
		verdicts: make(map[verdict]int),
		causes:   make(map[cause]int),
	}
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

// test runs a range of seeds, and logs how often each verdict and cause was found.
func (l *lab) test(t *testing.T, first, last uint64) {
	began := time.Now()
	seeds := make(chan uint64)
	var wg sync.WaitGroup
	for range parallelSeeds {
		wg.Go(func() {
			for seed := range seeds {
				if err := l.testSeed(t, seed); err != nil {
					t.Errorf("seed %d: %v", seed, err)
				}
			}
		})
	}
	for seed := first; seed <= last; seed++ {
		seeds <- seed
	}
	close(seeds)
	wg.Wait()

	count := int(last - first + 1)
	summary := fmt.Sprintf("seeds %d-%d, %v each; runs:", first, last, (time.Since(began) / time.Duration(count)).Round(time.Millisecond))
	for _, v := range []verdict{identical, fewerPermissions, programFailed, refused, incomplete, faulty} {
		summary += fmt.Sprintf("\n%7d  %s", l.verdicts[v], v)
	}
	summary += "\ncauses of refusals and of status 3:"
	for _, why := range slices.Sorted(maps.Keys(l.causes)) {
		summary += fmt.Sprintf("\n%7d  %s", l.causes[why], why)
	}
	t.Log(summary)

	// Programs that mostly give Zorilla a cause to stop would prove little about status 0.
	succeeded := l.verdicts[identical] + l.verdicts[fewerPermissions]
	isLargeSample := count >= 100
	if isLargeSample && succeeded < count/4 {
		t.Errorf("only %d runs of %d seeds had status 0", succeeded, count)
	}
}

// testSeed tests the program of a seed. Some seeds also test generated arguments. Their periods have no factor in common
// with the number of modes, or with the number of variants of those tests.
func (l *lab) testSeed(t *testing.T, seed uint64) error {
	dir := filepath.Join(l.home, fmt.Sprint("seed-", seed))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	err := l.testProgram(t, seed, dir)
	if seed%5 == 1 {
		err = errors.Join(err, l.testArguments(t, seed, filepath.Join(dir, "arguments")))
	}
	if seed%13 == 2 {
		err = errors.Join(err, l.testCanary(t, seed, filepath.Join(dir, "canary")))
	}
	return err
}

// testProgram runs the program of a seed directly and then under Zorilla. Both get a new project at the same path in dir.
func (l *lab) testProgram(t *testing.T, seed uint64, dir string) error {
	project := filepath.Join(dir, "project")
	m := modeOf(seed)
	root := project
	if m.script { // a job script keeps the host's meaning of paths
		root = ""
	}
	if len(m.dirs) > 1 && l.net == nil { // local tasks that append to a file get no mount
		root = ""
	}
	p := generate(seed, root)
	rounds := 1
	if m.repeats {
		rounds = 2
		p.ignoreResults()
	}

	if err := p.create(project, nil); err != nil {
		return err
	}
	var wanted []*result
	for range rounds {
		want, err := l.runIn(project, dir, p, directCommand)
		if err != nil {
			return err
		}
		wanted = append(wanted, want)
	}
	if err := os.RemoveAll(project); err != nil {
		return err
	}

	state := dir
	site := []string{"--sites", l.sites, "--set", "overlayfs=" + overlayfsOf(p.seed)}
	if m.session {
		state = l.home
		site = []string{"--session", overlayfsOf(p.seed)}
	}
	if err := p.create(project, nil); err != nil {
		return err
	}
	for round, want := range wanted {
		got, err := l.runIn(project, state, p, slices.Concat([]string{"zorilla", "run", "--out", "."}, site, m.args))
		if err != nil {
			return err
		}

		c := newComparison(p, m, l.net != nil, want, got)
		v := c.judge()
		l.record(t, c, v, round)
		isInStep := v != faulty && !c.reduced && len(c.causes) == 0
		if !isInStep {
			break // the next round would start with other files
		}
	}
	return nil
}

// directCommand runs the program without Zorilla. Its background processes inherit descriptor 9, so the test waits for
// them even if they redirect their output.
var directCommand = []string{"sh", "-c", "exec sh " + plainScript + " 9>&1"}

// messageLine matches one of Zorilla's messages with its hints.
var messageLine = regexp.MustCompile(`zorilla: .*\n(  .*\n)*`)

func messagesIn(stderr string) string { return strings.Join(messageLine.FindAllString(stderr, -1), "") }

// record counts a verdict, and reports the faults of its comparison.
func (l *lab) record(t *testing.T, c *comparison, v verdict, round int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.verdicts[v]++
	if v == refused || v == incomplete {
		for why := range c.causes {
			l.causes[why]++
		}
	}
	if v != faulty {
		return
	}

	replay := fmt.Sprintf("%s=%d go test ./cmd/zorilla/e2e -run '^%s$'", long.SeedsVariable, c.seed, t.Name())
	if os.Getenv(testbed.Env) != "" {
		replay = "ZORILLA_LONG=1 " + testbed.Env + "=install " + replay
	}
	text := fmt.Sprintf("seed %d, %s, run %d, overlayfs %s, status %d:\n%s\nreplay: %s",
		c.seed, c.mode.name, round+1, overlayfsOf(c.seed), c.got.status, strings.Join(c.faults, "\n"), replay)
	if l.verdicts[faulty] <= detailedReports {
		text += fmt.Sprintf("\n%s# zorilla run --out . %s\n%s", c.program, strings.Join(c.mode.args, " "), messagesIn(c.got.stderr))
	}
	t.Error(text)
}

// A result is the outcome of a command, and the project before and after it.
type result struct {
	outcome
	before tree
	after  tree
	out    tree // Zorilla's output directory
}

// runIn runs a command in a program's project, with the program's variables and umask.
func (l *lab) runIn(dir, state string, p *program, argv []string) (*result, error) {
	before, err := readTree(dir)
	if err != nil {
		return nil, err
	}
	out, err := l.execute(dir, state, p.umask, p.withVariables(argv))
	if err != nil {
		return nil, err
	}
	after, err := readTree(dir)
	if err != nil {
		return nil, err
	}

	r := &result{outcome: out, before: before, after: after}
	if last := after[record.LastOut]; last != nil && !same(last, before[record.LastOut]) {
		r.out = after.cut(last.text)
	}
	for _, files := range []tree{before, after} {
		delete(files, record.LastOut)
		files.cut(record.RunsDir)
	}
	return r, nil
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
