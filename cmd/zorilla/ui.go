package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/background"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const uiHelp = `Serves a page with all your runs and sessions, and opens it in a browser. With RUN, it opens
that run. The server listens only on 127.0.0.1. Its address contains a secret token: anyone on
this machine who has the address can read your results and cancel your runs.

If you are logged in over ssh, it prints the command that forwards the port to your own
machine. For details, run "zorilla help page".

Examples:
   zorilla ui
   zorilla ui --no-browser zorilla-last

Exit status: 0 after Ctrl-C; 2 if there is no such run, or the port is in use.`

const (
	// pageIdle is how long the server of "run --ui" outlives its run and the last open page. A browser may let a
	// hidden page poll only once a minute.
	pageIdle = 3 * time.Minute
	// pageStartTimeout bounds the wait for that server's address.
	pageStartTimeout = 10 * time.Second
)

func uiCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "ui",
		Usage:       "show your runs in a browser",
		UsageText:   "[flags] [RUN]",
		Description: uiHelp,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "port", Usage: "listen on `PORT`", DefaultText: "a free port"},
			&cli.BoolFlag{Name: "no-browser", Usage: "only print the address"},
			&cli.StringFlag{Name: "idle", Usage: "exit after `TIME` without an open page, but not while RUN is running", DefaultText: "never"},
			&cli.BoolFlag{Name: "json", Usage: "print the address as one line of JSON, and open no browser"},
		},
		Action: func(ctx context.Context, c *cli.Command) error {
			parent, err := background.Connect[pageAddress](ctx)
			if err != nil {
				return err
			}
			if parent == nil {
				return serveUI(ctx, c, stdout, stderr, func(pageAddress) {})
			}

			parent.Finish(pageAddress{}, serveUI(ctx, c, stdout, stderr, parent.Detach))
			return nil
		},
	}
}

// A pageAddress is the output of "zorilla ui --json".
type pageAddress struct {
	V    int    `json:"v"`
	URL  string `json:"url"`
	API  string `json:"api"` // the prefix of the JSON routes
	Port int    `json:"port"`
}

// serveUI serves the page until it is interrupted or idle. It calls listening when the address is known.
func serveUI(ctx context.Context, c *cli.Command, stdout, stderr *os.File, listening func(pageAddress)) error {
	if c.NArg() > 1 {
		return usage(c.FullName(), "expected at most one RUN")
	}

	var idle time.Duration
	if c.IsSet("idle") {
		var err error
		idle, err = atLeast(time.Second)(c.String("idle"))
		if err != nil {
			return usage(c.FullName(), "--idle: %v", err)
		}
	}

	state, err := openStateForDisplay(c)
	if err != nil {
		return err
	}
	var info record.RunInfo
	if c.Args().Present() {
		info, err = findRun(c, state, c.Args().First())
		if err != nil {
			return err
		}
	}

	server, err := web.Listen(web.Config{
		State:       state,
		Port:        c.Int("port"),
		PlanRerun:   planRerun,
		Rerun:       rerunDetached,
		PlanCancel:  planCancel,
		CancelTasks: cancelFromPage(state),
	})
	if err != nil {
		return hint.Errorf(usage("", "cannot serve the page: %w", err), "choose another port with --port PORT")
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()

	address := pageAddress{V: 1, URL: server.URL(info.Header.Run), API: server.URL("") + "api", Port: server.Port()}
	listening(address)
	if c.Bool("json") {
		_ = json.NewEncoder(stdout).Encode(address) // the server is useful even if nobody reads this
	} else {
		fmt.Fprintln(stdout, address.URL)
		printLine(stderr, "%s", withTunnelHint("serving the page at that address; Ctrl-C stops it", address.Port))
	}

	if !c.Bool("json") && !c.Bool("no-browser") {
		remove, err := openBrowser(state, address.URL)
		defer remove()
		if err != nil {
			printLine(stderr, "%s", hint.Add("cannot start a browser: "+format.OneLine(err), "open the address yourself"))
		}
	}

	if idle > 0 {
		go func() {
			defer stop()
			awaitIdle(ctx, server, state, info.Header.Run, idle)
		}()
	}
	return server.Serve(ctx)
}

// awaitIdle returns when the server has been unused for the given time, and the named run has not been running
// for as long. It also returns when ctx ends. The name may be empty.
func awaitIdle(ctx context.Context, server *web.Server, state *record.State, run string, idle time.Duration) {
	tick := time.NewTicker(min(idle/4, 15*time.Second))
	defer tick.Stop()

	var lastRunning time.Time
	for {
		if info, err := state.Run(run); err == nil && info.Running {
			lastRunning = time.Now()
		}
		if time.Since(lastRunning) > idle && time.Since(server.LastUsed()) > idle {
			return
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// withTunnelHint adds the command that forwards a port to a message, if the user is logged in over ssh.
func withTunnelHint(message string, port int) string {
	// The variable holds the client's address and port, and then the server's.
	connection := strings.Fields(os.Getenv("SSH_CONNECTION"))
	if len(connection) != 4 {
		return message
	}

	// Prefer the host's own name, because the name that the user typed may stand for several login nodes.
	host, _ := os.Hostname()
	if !strings.Contains(host, ".") && net.ParseIP(connection[2]) != nil {
		host = connection[2]
	}
	login := record.UserName() + "@" + cmp.Or(host, connection[2])
	if connection[3] != "22" {
		login = "-p " + connection[3] + " " + login
	}
	return hint.Add(message, fmt.Sprintf("on your own machine, first run ssh -N -L %d:127.0.0.1:%[1]d %s", port, login))
}

// browserCommand returns the command that opens a file in the user's browser, or nil if there is no desktop.
func browserCommand() []string {
	switch {
	case strings.TrimSpace(os.Getenv("BROWSER")) != "":
		return strings.Fields(os.Getenv("BROWSER"))
	case os.Getenv("SSH_CONNECTION") != "":
		return nil
	case runtime.GOOS == "darwin":
		return []string{"open"}
	case runtime.GOOS == "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}
	case os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != "":
		return []string{"xdg-open"}
	}
	return nil
}

// openBrowser opens an address in the user's browser, if there is one. The browser gets a private file that
// redirects to the address, because other users can read the arguments of a process. The caller must call remove,
// also after an error.
func openBrowser(state *record.State, address string) (remove func(), err error) {
	command := browserCommand()
	if command == nil {
		return func() {}, nil
	}

	dir, err := state.TempDir()
	if err != nil {
		return func() {}, err
	}
	remove = func() { _ = disk.Remove(dir) } // the token in a leftover file is useless once the server has ended

	file := filepath.Join(dir, "zorilla.html")
	const redirect = `<!doctype html><meta http-equiv="refresh" content="0; url=%s"><title>Zorilla</title><a href="%[1]s">Open Zorilla</a>`
	if err := os.WriteFile(file, fmt.Appendf(nil, redirect, html.EscapeString(address)), 0o600); err != nil {
		return remove, err
	}

	browser := exec.Command(command[0], append(command[1:], file)...)
	browser.SysProcAttr = background.Attributes() // Ctrl-C must not end the browser
	if err := browser.Start(); err != nil {
		return remove, err
	}
	go browser.Wait() //nolint:errcheck // the address is on the terminal in any case
	return remove, nil
}

// announcePage implements --ui. It starts a server for a run's page, and prints the address. The server is a
// process of its own, so that the page still works after the run.
func announcePage(run string, screen *terminal.Screen) {
	address, err := startPageServer(run)
	if err != nil {
		screen.Printf("warning: %s", hint.Add("cannot start the server of the web page: "+err.Error(), "run zorilla ui "+run))
		return
	}
	screen.Printf("%s", withTunnelHint("the run's page is at "+address.URL, address.Port))
}

func startPageServer(run string) (pageAddress, error) {
	state, err := openState()
	if err != nil {
		return pageAddress{}, err
	}

	ctx, cancel := context.WithTimeout(context.Background(), pageStartTimeout)
	defer cancel()
	args := []string{os.Args[0], "ui", "--no-browser", "--idle", pageIdle.String(), run}
	return background.Start[pageAddress](ctx, state, background.Command{Args: args})
}
