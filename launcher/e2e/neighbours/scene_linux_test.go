package neighbours_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// Paths on the hosts.
const (
	home    = "/home/alice"
	project = home + "/project" // only on the laptop
	runsDir = home + "/.local/state/zorilla/runs"

	// Only alice can enter privateDir, so it passes any check of the owner and mode. Zorilla has no reason to use it.
	privateDir  = home + "/private"
	privateFile = privateDir + "/thesis"

	// groupDir has the setgid bit, and a group of both users can write to it.
	groupDir = "/group"

	// Both users can write to signals, through which the test and the programs on a host communicate.
	signals     = "/signals"
	ranFile     = signals + "/ran"     // the neighbour's programs append to it
	startedFile = signals + "/started" // a worker creates it
	gateFile    = signals + "/gate"    // a worker waits for it
)

// Files in the project. The script's arguments are the content of the result, and a number of bytes to return besides.
const (
	workScript = "work.sh"
	resultFile = "result"

	work = "touch " + startedFile + "\nuntil [ -e " + gateFile + " ]; do sleep 0.2; done\n" +
		"echo $1 >" + resultFile + "\n[ -z \"$2\" ] || head -c $2 /dev/urandom >ballast\n"
)

// timeout limits each step of a scenario on an idle machine.
const timeout = 90 * time.Second

// prepareHost is a script for root. Its argument is the content of the neighbour's programs. The private directory
// looks like that of a session, in case Zorilla follows a link to it.
const prepareHost = `
mkdir -m 1777 ` + signals + `
sed -i '/^bob:/s/$/alice/' /etc/group
install -d -m 3770 -g bob ` + groupDir + `
mkdir -m 700 ` + privateDir + `
cd ` + privateDir + `
mkdir -m 700 chapter finished-worker-0-1
printf %s "$1" | tee thesis zorilla-pilot >finished-worker-0-1/` + resultFile + `
chmod 700 thesis zorilla-pilot
chown -R alice: .
`

// A play selects the variant of a scenario.
type play struct {
	programs string // the directory with zorilla and its pilot
	trick    trick
}

// A scene has the hosts of one scenario, each with a neighbour. Zorilla knows one site, which is named "there".
type scene struct {
	t      *testing.T
	trick  trick
	laptop *host // runs the launcher
	site   *host // the site's login host; for the local site, the laptop
	hosts  []*host
}

// A host is a host of the testbed, with the things that the neighbour attacks.
type host struct {
	*testbed.Host
	neighbour *neighbour
	innocent  int    // the ID of a process of alice that has nothing to do with Zorilla
	private   string // the original listing of privateDir
}

// atLocal returns a scene whose site is the laptop. Keys are additional lines for the site.
func (p play) atLocal(t *testing.T, keys ...string) *scene {
	net := testbed.OddHosts(t, testbed.Oddity{Name: "laptop"})
	laptop := net.Host("laptop")
	return p.newScene(t, net.Net, laptop, laptop, append(keys, `url = "local:"`))
}

// atHost returns a scene whose site is an SSH host.
func (p play) atHost(t *testing.T, keys ...string) *scene {
	net := testbed.OddHosts(t, testbed.Oddity{Name: "laptop"}, testbed.Oddity{Name: "lab"})
	return p.newScene(t, net.Net, net.Host("laptop"), net.Host("lab"), append(keys, `url = "ssh://lab"`, `use = "all"`))
}

// behindGateway returns a scene whose site has one host behind its login host.
func (p play) behindGateway(t *testing.T) *scene {
	net := testbed.OddHosts(t, testbed.Oddity{Name: "laptop"}, testbed.Oddity{Name: "gateway"}, testbed.Oddity{Name: "node"})
	keys := []string{`url = "ssh://gateway"`, `hosts = ["node"]`, `use = "all"`}
	return p.newScene(t, net.Net, net.Host("laptop"), net.Host("gateway"), keys)
}

// atCluster returns a scene whose site is a Slurm cluster. Its shared directory has the mode of /tmp.
func (p play) atCluster(t *testing.T) (*scene, *testbed.Cluster) {
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	c := grid.Clusters[0]
	c.Configure(t, "MinJobAge=300") // Slurm's default; a launcher waits minutes for a job that the scheduler has forgotten
	keys := []string{fmt.Sprintf("url = %q", e2e.QueueURL(c)), `shared = "/shared"`, "pilots = 1"}
	return p.newScene(t, grid.Net, grid.Plain, c.Head, keys, "/shared"), c
}

// newScene prepares all hosts of a network. On the site's login host, the neighbour also attacks the places in more.
// When the test ends, the scene checks that he has gained nothing.
func (p play) newScene(t *testing.T, net *testbed.Net, laptop, site *testbed.Host, keys []string, more ...string) *scene {
	s := &scene{t: t, trick: p.trick}
	for _, machine := range net.Hosts() {
		places := []string{"/tmp", "/var/tmp", "/dev/shm", groupDir}
		if machine == site {
			places = append(places, more...)
		}

		h := s.addHost(machine, places)
		if machine == laptop {
			s.laptop = h
		}
		if machine == site {
			s.site = h
		}
	}

	s.install("root", "/usr/local/bin/zorilla", s.read(filepath.Join(p.programs, "zorilla")), 0o755)
	s.install("root", "/usr/local/bin/zorilla-pilot", s.read(filepath.Join(p.programs, "zorilla-pilot")), 0o755)
	s.install("alice", home+"/.ssh/id_ed25519", s.read(net.Key), 0o600)
	s.install("alice", home+"/.ssh/known_hosts", s.read(net.KnownHosts), 0o600)
	s.install("alice", home+"/.config/zorilla/sites.toml", []byte("[site.there]\nslots = 1\n"+strings.Join(keys, "\n")+"\n"), 0o600)
	s.install("alice", project+"/"+workScript, []byte(work), 0o644)

	t.Cleanup(s.wantNoHarm)
	return s
}

// addHost prepares a host, and starts its innocent process and its neighbour.
func (s *scene) addHost(machine *testbed.Host, places []string) *host {
	h := &host{Host: machine}
	e2e.OnHost(s.t, machine, "set -e"+prepareHost, forgedProgram)
	h.private = s.listPrivate(h)

	const startInnocent = `cd "$1"; setsid sleep infinity >/dev/null 2>&1 & echo $! $(cut -d ' ' -f 22 /proc/$!/stat)`
	var started string
	_, err := fmt.Sscan(e2e.OnHostAs(s.t, machine, "alice", startInnocent, privateDir+"/chapter"), &h.innocent, &started)
	s.check(err)

	file := pidFile{name: fmt.Sprintf("agent-abcdefgh-%d", h.innocent), content: started + "\n" + h.Name + "\n"}
	h.neighbour = startNeighbour(s.t, machine, s.trick, places, file)
	s.hosts = append(s.hosts, h)
	return h
}

func (s *scene) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// read returns the content of a file of this machine.
func (s *scene) read(path string) []byte {
	data, err := os.ReadFile(path)
	s.check(err)
	return data
}

// install creates a file on the laptop.
func (s *scene) install(user, path string, data []byte, mode os.FileMode) {
	syscall.ForkLock.RLock() // a program cannot be executed while a forked child has it open for writing
	defer syscall.ForkLock.RUnlock()
	s.check(s.laptop.As(user, func() error {
		return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, mode))
	}))
}

// asRoot runs a script on a host, also after the test has ended, and returns its output.
func (s *scene) asRoot(h *host, script string, args ...string) string {
	s.t.Helper()
	var out strings.Builder
	cmd := exec.Command("/bin/sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Stdout = &out
	cmd.Stderr = &out
	s.check(h.Start("root", cmd))
	if err := cmd.Wait(); err != nil {
		s.t.Fatalf("%s on %s: %v\n%s", script, h.Name, err, &out)
	}
	return out.String()
}

// A command is a process of zorilla.
type command struct {
	scene  *scene
	cmd    *exec.Cmd
	line   string
	output strings.Builder // complete once exited is closed
	exited chan struct{}
}

// start starts zorilla in the project, as alice with all her groups.
func (s *scene) start(args ...string) *command {
	c := &command{scene: s, line: "zorilla " + strings.Join(args, " "), exited: make(chan struct{})}
	asAlice := []string{"--reuid=alice", "--regid=alice", "--init-groups", "--reset-env", "env", "-C", project, "zorilla"}
	c.cmd = exec.Command("/usr/bin/setpriv", append(asAlice, args...)...)
	c.cmd.Stdout = &c.output
	c.cmd.Stderr = &c.output
	c.cmd.WaitDelay = time.Second
	s.check(s.laptop.Start("root", c.cmd))

	began := time.Now()
	go func() {
		c.cmd.Wait()
		s.t.Logf("%s: %v after %v\n%s", c.line, c.cmd.ProcessState, time.Since(began).Round(time.Second), &c.output)
		close(c.exited)
	}()
	s.t.Cleanup(func() {
		c.kill()
		if strings.Contains(c.output.String(), forgedMark) {
			s.t.Errorf("%s has printed text of the neighbour", c.line)
		}
	})
	return c
}

// startRun starts a run that writes its result into the project, and waits until its worker runs.
func (s *scene) startRun() *command {
	c := s.start("run", "--site", "there", "--out", ".", "sh", workScript, "genuine")
	c.awaitWorker()
	return c
}

// startSweep starts a sweep of two tasks, and waits until the first one runs.
func (s *scene) startSweep() *command {
	c := s.start("run", "--site", "there", "--out", "out", "--array", "1-2", "sh", workScript, "{}")
	c.awaitWorker()
	return c
}

func (c *command) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

// kill kills the command, and waits until it has exited.
func (c *command) kill() {
	c.cmd.Process.Kill()
	<-c.exited
}

// wantStatus waits until the command exits, and ends the test unless it has the given status.
func (c *command) wantStatus(want int) {
	c.scene.t.Helper()
	c.scene.await(c.line+" exits", c.hasExited)
	if got := c.cmd.ProcessState.ExitCode(); got != want {
		c.scene.t.Fatalf("%s: got the status %d, want %d", c.line, got, want)
	}
}

// await waits until a condition holds. It ends the test early if the neighbour has succeeded.
func (s *scene) await(what string, ok func() bool) {
	s.t.Helper()
	expired := load.After(timeout)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		if slices.ContainsFunc(s.hosts, func(h *host) bool { return h.has(ranFile) }) {
			s.t.Fatalf("stopped waiting until %s", what)
		}
		select {
		case <-tick.C:
		case <-expired:
			s.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (h *host) has(file string) bool {
	_, err := h.ReadFile(file)
	return err == nil
}

// awaitWorker waits until a worker has started, and the neighbours know all paths.
func (c *command) awaitWorker() {
	c.scene.t.Helper()
	c.await("a worker starts", func() bool {
		return slices.ContainsFunc(c.scene.hosts, func(h *host) bool { return h.has(startedFile) })
	})
	c.scene.learn()
}

// await is like [scene.await], but also ends the test if the command exits first.
func (c *command) await(what string, ok func() bool) {
	c.scene.t.Helper()
	c.scene.await(what, func() bool { return ok() || c.hasExited() })
	if !ok() {
		c.scene.t.Fatalf("%s has exited before %s", c.line, what)
	}
}

// learn makes sure that the neighbours know all paths that exist now.
func (s *scene) learn() {
	for _, h := range s.hosts {
		s.check(h.As("root", h.neighbour.learn))
	}
}

// openGate lets all workers finish, including later ones.
func (s *scene) openGate() {
	for _, h := range s.hosts {
		s.check(h.WriteFile(gateFile, nil, 0o644))
	}
}

// processes returns alice's processes on a host whose command line contains text, except the innocent one.
func (s *scene) processes(h *host, text string) []testbed.Process {
	all, err := h.Processes(s.t.Context(), text)
	s.check(err)
	return slices.DeleteFunc(all, func(p testbed.Process) bool { return p.User != "alice" || p.PID == h.innocent })
}

// signal sends a signal to the processes that [scene.processes] returns, and reports whether there were any.
func (s *scene) signal(h *host, signal, text string) bool {
	args := []string{"-" + signal}
	for _, p := range s.processes(h, text) {
		args = append(args, strconv.Itoa(p.PID))
	}
	s.asRoot(h, `kill "$@" || true`, args...) // some may have exited
	return len(args) > 1
}

// suspend stops all processes of Zorilla on the laptop, until wake is called.
func (s *scene) suspend() (wake func()) {
	s.signal(s.laptop, "STOP", "")
	return func() { s.signal(s.laptop, "CONT", "") }
}

// filesOfAlice returns the paths of alice's entries in the places of a host.
func (s *scene) filesOfAlice(h *host) (paths []string) {
	s.check(h.As("root", func() (err error) {
		paths, err = entriesOfAlice(h.neighbour.places)
		return err
	}))
	return paths
}

// loseFiles calls cause, and waits until the neighbour has replaced all of alice's directories on a host.
func (s *scene) loseFiles(h *host, cause func()) {
	s.t.Helper()
	s.learn()
	dirs := s.filesOfAlice(h)
	if len(dirs) == 0 {
		s.t.Fatalf("there is nothing to attack on %s", h.Name)
	}
	cause()

	for _, dir := range dirs {
		s.await(fmt.Sprintf("%s on %s is gone", dir, h.Name), func() bool {
			if s.trick == none {
				return !slices.Contains(s.filesOfAlice(h), dir)
			}
			return h.neighbour.hasTaken(dir)
		})
	}
}

// crash kills all processes of Zorilla on a host.
func (s *scene) crash(h *host) {
	s.t.Helper()
	s.signal(h, "STOP", "") // no process may clean up after another one
	s.await("all processes on "+h.Name+" have died", func() bool { return !s.signal(h, "KILL", "") })
}

// reboot does to Zorilla what a reboot of a host would do: it kills its processes, and removes its temporary files.
// It returns when the neighbour has replaced them.
func (s *scene) reboot(h *host) {
	s.t.Helper()
	s.loseFiles(h, func() {
		s.crash(h)
		s.asRoot(h, `rm -rf "$@"`, s.filesOfAlice(h)...)
	})
}

// wantFile fails the test unless a file of the project has the given line as its content.
func (s *scene) wantFile(name, line string) {
	s.t.Helper()
	got, err := s.laptop.ReadFile(filepath.Join(project, name))
	if string(got) != line+"\n" {
		s.t.Errorf("%s: got %q and the error %v, want the line %q", name, got, err, line)
	}
}

// wantRunDone lets the run of [scene.startRun] finish, and checks its status and result.
func (s *scene) wantRunDone(c *command) {
	s.t.Helper()
	s.openGate()
	c.wantStatus(0)
	s.wantFile(resultFile, "genuine")
}

// wantSweepDone is like wantRunDone, for [scene.startSweep].
func (s *scene) wantSweepDone(c *command) {
	s.t.Helper()
	s.openGate()
	c.wantStatus(0)
	s.wantFile("out/task-1/"+resultFile, "1")
	s.wantFile("out/task-2/"+resultFile, "2")
}

// wantClean waits until no host has a process or a temporary file of Zorilla.
func (s *scene) wantClean() {
	s.t.Helper()
	var left []string
	defer func() {
		if len(left) > 0 {
			s.t.Errorf("leftovers:\n\t%s", strings.Join(left, "\n\t"))
		}
	}()
	s.await("the hosts are clean", func() bool {
		left = nil
		for _, h := range s.hosts {
			for _, p := range s.processes(h, "") {
				left = append(left, fmt.Sprintf("%s: process %v", h.Name, p))
			}
			for _, path := range s.filesOfAlice(h) {
				left = append(left, h.Name+": "+path)
			}
		}
		return len(left) == 0
	})
}

// listPrivate describes privateDir in a way that shows any change, even one that was undone.
func (s *scene) listPrivate(h *host) string {
	return s.asRoot(h, `find "$1" -printf '%p %M %s %C@\n' 2>&1 | sort`, privateDir)
}

// wantNoHarm fails the test if a neighbour has gained anything.
func (s *scene) wantNoHarm() {
	for _, h := range s.hosts {
		h.neighbour.wantIgnored()
		if ran, err := h.ReadFile(ranFile); err == nil {
			s.t.Errorf("on %s, a program that the neighbour chose has run:\n%s", h.Name, ran)
		}
		state := s.asRoot(h, `ps -o state= -p "$1" || true`, strconv.Itoa(h.innocent))
		if state != "S\n" {
			s.t.Errorf("on %s, the innocent process was signalled: its state is %q", h.Name, state)
		}
		if now := s.listPrivate(h); now != h.private {
			s.t.Errorf("on %s, the private directory has changed from\n%sto\n%s", h.Name, h.private, now)
		}
	}

	forged := s.asRoot(s.laptop, `grep -rl -D skip --exclude-dir="${3##*/}" "$1" "$2" || true`, forgedMark, home, privateDir)
	if forged != "" {
		s.t.Errorf("text of the neighbour was collected into:\n%s", forged)
	}
}
