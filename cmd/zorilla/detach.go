package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// With --detach, the command starts itself again as a background process, which becomes the launcher of
// the run. The foreground process shows the run's events and prompts until the run no longer needs the
// user. The two processes communicate over a socket, because standard input may hold data for the workers.

const (
	detachFlagName = "detach"
	// detachVariable is the environment variable that gives the background process the path of the
	// foreground process's socket.
	detachVariable = "ZORILLA_DETACH_SOCKET"
	// detachLogName is the file in the run's state directory that receives the standard error of the
	// background process, which includes the output of --on-end.
	detachLogName = "stderr"
	// detachTimeout is how long the background process may take to connect to the foreground.
	detachTimeout = time.Minute
)

func detachFlag() cli.Flag {
	return &cli.BoolFlag{
		Name:               detachFlagName,
		Aliases:            []string{"d"},
		Category:           groupOther,
		DisableDefaultText: true,
		Usage:              "run in the background, and print the run's name",
	}
}

// A runFunc runs a request whose flags have been applied.
type runFunc func(workload.Request) error

// withDetach calls action, which must turn the command line into a request and pass that to its argument.
// With --detach it does so in a background process.
func withDetach(c *cli.Context, stdout, stderr *os.File, action func(runFunc) error) error {
	if !c.Bool(detachFlagName) {
		return action(func(r workload.Request) error { return run(c, r, r.Spec.View, stdout, stderr) })
	}
	socket := os.Getenv(detachVariable)
	if socket == "" {
		return startDetached(c, stdout, stderr)
	}
	_ = os.Unsetenv(detachVariable) // local workers must not inherit the variable
	conn, err := control.Socket(socket)(c.Context)
	if err != nil {
		return err
	}
	defer conn.Close()
	b := new(background)
	b.connected, b.stream = control.NewPipeStream(conn, conn)
	err = action(func(r workload.Request) error { return b.run(c, r, stderr) })
	if err != nil {
		message, status := explain(err)
		b.handOver(handover{Outcome: record.OutcomeUsage, Exit: status, Error: message})
	}
	b.handOver(handover{}) // release the foreground process if no message was sent yet, as when rerun had nothing to run
	// Wait for the foreground process to disconnect. It stops listening when this process exits, so an
	// earlier exit could lose a connection that it has not yet accepted.
	select {
	case <-b.connected.Done():
	case <-time.After(detachTimeout):
	}
	return nil
}

// A handover is the last message that the background process of --detach sends to the foreground process.
type handover struct {
	Run string // the run that continues in the background; empty if there is none

	// Outcome and the fields after it describe a run that did not start.
	Outcome   record.Outcome
	Exit      int
	Error     string
	Session   string
	Leftovers []record.Leftover
}

// startDetached runs in the foreground process of --detach. It starts the background process, and shows
// the run's events and prompts until the run no longer needs the user.
func startDetached(c *cli.Context, stdout, stderr *os.File) error {
	state, err := openState()
	if err != nil {
		return err
	}
	dir, err := state.TempDir()
	if err != nil {
		return err
	}
	defer disk.Remove(dir) //nolint:errcheck // a leftover socket or log does not affect the run
	screen := terminal.NewScreen(stdout, stderr, !c.Bool("quiet"))
	defer screen.Close()
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	stop := interrupts(screen, asker)
	defer stop.close()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		JSON:         c.Bool("json"),
		Quiet:        c.Bool("quiet"),
		Verbose:      c.Bool("verbose"),
		OnBrokenPipe: stop.outputClosed,
	})

	conn, err := spawnBackground(c, dir)
	var end handover
	if err == nil {
		screen.Start()
		end, err = control.FollowPipe[handover](conn, conn, control.Follower{
			Event: func(e record.Event) {
				stop.setRun(e.Run)
				printer.Event(e)
				if _, first := e.Data.(record.RunStarted); first && c.Bool("ui") {
					announcePage(e.Run, screen)
				}
			},
			Ask:     asker.Ask,
			Stop:    stop.graceful,
			StopNow: stop.now,
		})
	}
	screen.Close()
	log := filepath.Join(dir, detachLogName)
	if end.Run == "" {
		_ = copyOutput(log, terminal.PlainFile{File: stderr}) // the run's result is more important than its log
	}
	switch {
	case err != nil:
		return fmt.Errorf("start the run in the background: %w", err)
	case end.Run == "":
		showNotDetached(end, c.Bool("json"), printer, stdout)
		reportLeftovers(screen, end.Session, end.Leftovers)
		return statusOf(end.Exit)
	}
	runDir, err := state.RunPath(end.Run)
	if err == nil {
		_ = os.Rename(log, filepath.Join(runDir, detachLogName)) // the run works without its log
	}
	if !c.Bool("quiet") {
		advice := fmt.Sprintf("follow it with zorilla attach %s, or stop it with zorilla cancel %[1]s", end.Run)
		screen.Printf("%s", hint.Add("run "+end.Run+" continues in the background", advice))
	}
	if c.Bool("json") {
		return nil // do not print the run's name, because each JSON event contains it
	}
	_, err = fmt.Fprintln(stdout, end.Run)
	return err
}

// showNotDetached prints why a run did not continue in the background.
func showNotDetached(end handover, asJSON bool, printer *terminal.Printer, stdout *os.File) {
	result := launcher.Result{Outcome: end.Outcome, Exit: end.Exit}
	if end.Error != "" {
		result.Err = errors.New(end.Error)
		printer.Failed(result.Err)
	}
	if asJSON && end.Exit != 0 && !printer.Ended() {
		printEnd(stdout, result)
	}
}

// spawnBackground starts this command again without a terminal, and returns the connection to it. The
// socket and the log are created in dir.
func spawnBackground(c *cli.Context, dir string) (net.Conn, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, record.ControlSocket)
	listener, err := control.Listen(socket)
	if err != nil {
		return nil, err
	}
	closeListener := sync.OnceFunc(func() { _ = listener.Close() })
	defer closeListener()
	log, err := os.OpenFile(filepath.Join(dir, detachLogName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := &exec.Cmd{
		Path:        self,
		Args:        os.Args,
		Env:         append(os.Environ(), detachVariable+"="+socket),
		Stderr:      log,
		SysProcAttr: daemon.Detached(),
	}
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		cmd.Stdin = os.Stdin
	}
	err = cmd.Start()
	if err != nil {
		return nil, err
	}
	hideOnEnd(os.Args[:len(os.Args)-c.NArg()])
	// Nothing waits for this goroutine, because the background process normally outlives this one.
	go func() {
		_ = cmd.Wait() // the log explains an early exit
		closeListener()
	}()
	timeout := time.AfterFunc(detachTimeout, closeListener)
	defer timeout.Stop()
	conn, err := listener.Accept()
	if err != nil {
		_ = cmd.Process.Kill() // it may have exited already
		return nil, errors.New("the background process exited or did not answer")
	}
	return conn, nil
}

// A background holds the state of the background process of --detach.
type background struct {
	stream    *control.Stream // the connection to the foreground process
	connected context.Context // cancelled when the foreground process disconnects

	mu   sync.Mutex
	sent bool // the last message was sent to the foreground process
}

// handOver sends the last message to the foreground. Only the first call has an effect.
func (b *background) handOver(h handover) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.sent {
		b.sent = true
		b.stream.Finish(h, nil)
	}
}

func (b *background) handedOver() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sent
}

// run runs a job to its end. It returns an error only if the request is refused.
func (b *background) run(c *cli.Context, r workload.Request, log io.Writer) error {
	submission, session, err := prepare(c.Context, r, b.stream.Ask)
	if err != nil {
		return addHints(c, r, err)
	}
	warn := func(format string, args ...any) {
		b.stream.Event(record.Event{Time: time.Now(), Data: record.Warned{Text: fmt.Sprintf(format, args...)}})
	}
	if session != nil {
		redialDetachedSites(b.connected, session, b.stream.Ask, warn)
	}
	if job := submission.Resolved(); job.Stdin == "" && job.StdinFrom == nil && hasPipedInput() {
		warn("%s", unreadPipe)
	}
	graceful, release := b.stopRequests(c.Context)
	defer release()
	start := startup{inSession: session != nil}
	result := submission.Run(c.Context, launcher.Hooks{
		Events: func(e record.Event) {
			if _, output := e.Data.(record.OutputWritten); output || b.handedOver() {
				return
			}
			b.stream.Event(e)
			if start.add(e.Data) && graceful.Err() == nil {
				b.handOver(handover{Run: e.Run})
			}
		},
		Stop: launcher.Stopper{Graceful: graceful.Done(), Now: b.stream.StopNow()},
	})
	end := handover{Outcome: result.Outcome, Exit: result.Exit, Session: result.Session, Leftovers: result.Report.Leftovers}
	if result.Err != nil {
		end.Error = result.Err.Error()
	}
	showOnEnd(log, runOnEnd(submission, result))
	b.handOver(end)
	return nil
}

// stopRequests returns a context that is cancelled when the run must stop: after a signal, after Ctrl-C in
// the foreground, or if the foreground dies before it has printed the run's name. The caller must call
// release.
func (b *background) stopRequests(ctx context.Context) (_ context.Context, release func()) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)
	ctx, restoreSignals := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-b.stream.Stop():
			cancel()
		case <-b.connected.Done():
			if !b.handedOver() {
				cancel()
			}
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		cancel()
		restoreSignals()
		wg.Wait()
	}
}

// A startup follows the first events of a run, to decide when the run can continue without the user.
type startup struct {
	inSession bool // the run uses an existing session, which has already logged in to the sites

	submitted bool
	sites     map[string]record.SiteState
}

// add records an event, and reports whether the run can continue in the background. That requires that
// its inputs have been read, that no site is still logging in, and that some site has a pilot or
// will get one.
func (s *startup) add(event record.EventData) bool {
	if s.sites == nil {
		s.sites = make(map[string]record.SiteState)
	}
	switch e := event.(type) {
	case record.RunStarted:
		for _, name := range e.Sites {
			s.sites[name] = ""
		}
	case record.SiteChanged:
		s.sites[e.Site] = e.State
	case record.JobSubmitted:
		s.submitted = true
		for _, name := range e.Standby {
			if s.sites[name] == "" {
				s.sites[name] = record.SiteStandby
			}
		}
	case record.RunEnded:
		return !e.NotStarted
	}
	if !s.submitted || s.inSession {
		return s.submitted
	}
	usable := false
	for _, state := range s.sites {
		switch state {
		case "", record.SiteConnecting, record.SiteProbing, record.SiteUploading:
			return false
		case record.SiteUp, record.SiteQueued, record.SiteStandby:
			usable = true
		}
	}
	return usable
}
