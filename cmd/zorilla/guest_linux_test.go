package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
)

// canBeGuest implements the condition [guest]: this machine has the sandbox that zorilla join requires.
var canBeGuest = sync.OnceValue(func() bool { return enter.ExpectedSandbox() == wire.SandboxFull })

// cmdGuest implements the commands for a session with guests:
//
//	guest up [FLAG...]         run zorilla up with --listen at a free port, and set $LISTEN
//	guest token [FLAG...]      run zorilla invite, and set $TOKEN
//	guest join NAME [FLAG...]  get a token, start zorilla join, and wait until it has joined
//	guest kill NAME SIGNAL     send a signal, such as SIGINT, to the guest's process group, as a terminal does
//	guest wait NAME STATUS     wait until the guest has exited with this status
//
// A guest writes its output to NAME.log, and has the scratch directory $TMPDIR. $NAME is its process ID.
func cmdGuest(ts *testscript.TestScript, neg bool, args []string) {
	switch {
	case neg || len(args) == 0:
		ts.Fatalf("usage: guest COMMAND [ARG...]")
	case args[0] == "up":
		upForGuests(ts, args[1:])
	case args[0] == "token":
		setToken(ts, args[1:])
	case args[0] == "join" && len(args) >= 2:
		startGuest(ts, args[1], args[2:])
	case args[0] == "kill" && len(args) == 3 && unix.SignalNum(args[2]) != 0:
		ts.Check(syscall.Kill(-guestOf(ts, args[1]).cmd.Process.Pid, unix.SignalNum(args[2])))
	case args[0] == "wait" && len(args) == 3:
		guestOf(ts, args[1]).wait(ts, args[2])
	default:
		ts.Fatalf("unknown command: guest %s", strings.Join(args, " "))
	}
}

func upForGuests(ts *testscript.TestScript, flags []string) {
	ts.Defer(func() { _ = ts.Exec("zorilla", "down", "-y", "--now") })
	var err error
	for range 3 { // another test may take the port
		l, listenErr := net.Listen("tcp4", "127.0.0.1:0")
		ts.Check(listenErr)
		ts.Check(l.Close())
		ts.Setenv("LISTEN", l.Addr().String())
		err = ts.Exec("zorilla", append([]string{"up", "--listen", l.Addr().String()}, flags...)...)
		if err == nil {
			return
		}
	}
	ts.Check(err)
}

func setToken(ts *testscript.TestScript, flags []string) {
	ts.Check(ts.Exec("zorilla", append([]string{"invite"}, flags...)...))
	ts.Setenv("TOKEN", regexp.MustCompile(`zor1[a-z2-7]+`).FindString(ts.ReadFile("stdout")))
}

var guestSiteName = regexp.MustCompile(`\bguest-\d+\b`)

// A scriptGuest is a zorilla join process of a script.
type scriptGuest struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// scriptGuests maps the path of a guest's log to its *scriptGuest.
var scriptGuests sync.Map

func guestOf(ts *testscript.TestScript, name string) *scriptGuest {
	g, ok := scriptGuests.Load(guestLog(ts, name))
	if !ok {
		ts.Fatalf("no guest %q has been started", name)
	}
	return g.(*scriptGuest)
}

func startGuest(ts *testscript.TestScript, name string, flags []string) {
	setToken(ts, nil)
	g := &scriptGuest{log: guestLog(ts, name), exited: make(chan struct{})}
	log, err := os.Create(g.log)
	ts.Check(err)
	defer log.Close()
	ctx, stop := context.WithCancel(context.Background())
	g.cmd = exec.CommandContext(ctx, "zorilla", append([]string{"join", ts.Getenv("TOKEN"), "--scratch", ts.Getenv("TMPDIR")}, flags...)...)
	for _, name := range []string{"PATH", "HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "GOCOVERDIR", "GORACE"} {
		g.cmd.Env = append(g.cmd.Env, name+"="+ts.Getenv(name))
	}
	g.cmd.Dir = ts.MkAbs(".")
	g.cmd.Stdout = log
	g.cmd.Stderr = log
	g.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	g.cmd.Cancel = func() error {
		_ = syscall.Kill(-g.cmd.Process.Pid, syscall.SIGCONT)
		return g.cmd.Process.Signal(syscall.SIGTERM)
	}
	g.cmd.WaitDelay = waitTimeout
	err = g.cmd.Start()
	ts.Defer(stop)
	ts.Check(err)
	go func() {
		defer close(g.exited)
		_ = g.cmd.Wait() // "guest wait" checks the status
	}()
	ts.Defer(func() {
		stop()
		<-g.exited
		ts.Logf("%s:\n%s", g.log, ts.ReadFile(g.log))
	})
	scriptGuests.Store(g.log, g)
	ts.Setenv(name, strconv.Itoa(g.cmd.Process.Pid))
	cmdAwait(ts, false, []string{g.log, guestSiteName.String()})
	isUp := guestSiteName.FindString(ts.ReadFile(g.log)) + "  *" + string(record.SiteUp) + " "
	ts.Check(ts.Exec("timeout", fmt.Sprint(waitTimeout.Seconds()), "sh", "-c", `until zorilla invite --list | grep -q "$0"; do sleep 0.05; done`, isUp))
}

func guestLog(ts *testscript.TestScript, name string) string {
	return ts.Getenv("WORK") + "/" + name + ".log"
}

func (g *scriptGuest) wait(ts *testscript.TestScript, status string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	select {
	case <-g.exited:
	case <-ctx.Done():
		ts.Fatalf("the guest has not exited")
	}
	if got := strconv.Itoa(g.cmd.ProcessState.ExitCode()); got != status {
		ts.Fatalf("the guest ended with status %s, want %s", got, status)
	}
}
