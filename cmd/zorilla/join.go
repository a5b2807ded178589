package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"os/user"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/guest"
)

const joinHelp = `Lends this machine to the session of the person who ran "zorilla invite". Their jobs run in
a sandbox, which cannot read your files or reach your network, and within the limits below.
join prints each program that it starts, and reconnects after sleep. Ctrl-C hands the tasks
back and removes all files.

Without TOKEN, or with -, join reads the token from standard input, so that it stays out of
your shell's history. A guest needs Linux, and opens no port.

Examples:
   zorilla join zor1...
   zorilla join zor1... --cores 6 --gpus 1 --when-idle
   zorilla join --memory 8GB --bandwidth 5MB/s <token.txt

Exit status: 0 after Ctrl-C, or when the session ends; 2 for a mistake in the command or the
token, or if this machine has no adequate sandbox; 3 if the session refuses or removes this
machine, or cannot be reached.`

const (
	maxTokenText = 16 << 10         // bytes that are read from standard input
	tokenTimeout = 10 * time.Minute // for the token to arrive on a pipe
)

func joinCommand(stdout, stderr *os.File) *cli.Command {
	var cfg guest.Config
	l := &cfg.Limits
	flags := boundFlags{
		bindInt(&l.Cores, workload.CheckCores, &cli.IntFlag{Name: "cores", Usage: "lend `N` cores", DefaultText: "half"}),
		bindInt(&l.GPUs, workload.CheckGPUs, &cli.IntFlag{Name: "gpus", Usage: "lend `N` GPUs", DefaultText: "none"}),
		bindParsed(&l.Memory, parseSize, &cli.StringFlag{Name: "memory", Usage: "lend `SIZE` of memory, such as 4GB", DefaultText: "half"}),
		bindParsed(&l.Disk, parseSize, &cli.StringFlag{Name: "disk", Usage: "lend `SIZE` of scratch space", DefaultText: "half of the free space, up to 50GB"}),
		bindRate(&l.Bandwidth, &cli.StringFlag{Name: "bandwidth", Usage: "transfer at no more than `RATE`, such as 5MB/s"}),
		bindBool(&l.WhenIdle, &cli.BoolFlag{Name: "when-idle", Usage: "give way when your own programs need the processor"}),
		bindName(&l.Scratch, &cli.StringFlag{Name: "scratch", Usage: "store the jobs' files below `DIR`", DefaultText: "$TMPDIR or /var/tmp"}),
		bindName(&cfg.Name, &cli.StringFlag{Name: "name", Usage: "appear in the session as `NAME`", DefaultText: "USER@HOST"}),
		bindBool(&cfg.Trust, &cli.BoolFlag{Name: "trust", Usage: "join even if this machine has a weaker sandbox, or none"}),
	}

	return &cli.Command{
		Name:        "join",
		Usage:       "lend this machine to another person's session",
		UsageText:   "[TOKEN|-] [flags]",
		Description: joinHelp,
		Flags:       flags.definitions(),
		Action: func(ctx context.Context, c *cli.Command) error {
			if err := guest.CheckSystem(runtime.GOOS); err != nil {
				return &usageError{err: err}
			}
			if c.Args().Present() {
				return restartWithoutToken(c)
			}
			if err := flags.apply(c); err != nil {
				return err
			}
			return join(ctx, cfg, stdout, stderr)
		},
	}
}

// restartWithoutToken replaces this process with one that reads the token from standard input. Other users
// then no longer see the token in ps, and the flags that followed it are parsed.
func restartWithoutToken(c *cli.Command) error {
	token := c.Args().First()
	rest := c.Args().Tail()
	if token != "-" {
		invitation, err := ca.ParseInvitation(token)
		if err != nil {
			return tokenMistake(err)
		}
		token = invitation.Encode()
	}

	onlyFlagsFollow := len(rest) == 0 || (rest[0] != "-" && strings.HasPrefix(rest[0], "-"))
	if !onlyFlagsFollow {
		return usage(c.FullName(), "unexpected argument after the token")
	}

	args := slices.Concat(os.Args[:len(os.Args)-c.NArg()], rest)
	if token == "-" {
		return restart(args, "")
	}
	return restart(args, token)
}

func tokenMistake(err error) error {
	return hint.Errorf(&usageError{err: err}, "copy the whole token that zorilla invite has printed; it starts with zor1")
}

// readInvitation reads a token from standard input. On a terminal it prompts for it.
func readInvitation(ctx context.Context, stdout, stderr *os.File) (ca.Invitation, error) {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
		defer cancel()
		return scanInvitation(ctx, os.Stdin)
	}

	screen := terminal.NewScreen(stdout, stderr, false)
	defer screen.Close()
	asker := terminal.NewAsker(screen)
	defer asker.Close()

	text, err := asker.Ask(ctx, "", "Paste the token:", true)
	if err != nil {
		return ca.Invitation{}, err
	}
	return parsePasted(text)
}

// scanInvitation reads lines until they form a token, because a mail program may have broken it. After an
// error the program should exit, because a read may still be blocked.
func scanInvitation(ctx context.Context, in io.Reader) (ca.Invitation, error) {
	var invitation ca.Invitation
	done := make(chan error, 1)
	go func() {
		text := ""
		err := ca.ErrNoInvitation
		for lines := bufio.NewScanner(io.LimitReader(in, maxTokenText)); err != nil && lines.Scan(); {
			text += lines.Text() + "\n"
			invitation, err = parsePasted(text)
		}
		done <- err
	}()

	select {
	case err := <-done:
		return invitation, err
	case <-ctx.Done():
		return ca.Invitation{}, errors.New("no token has arrived on standard input")
	}
}

// parsePasted parses a token, or the whole line that zorilla invite prints.
func parsePasted(text string) (ca.Invitation, error) {
	if _, token, ok := strings.Cut(text, "zorilla join "); ok {
		text = token
	}
	return ca.ParseInvitation(text)
}

func join(ctx context.Context, cfg guest.Config, stdout, stderr *os.File) (err error) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // it is ignored under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()

	if len(cfg.Name) > wire.MaxName {
		return usage("", "--name is longer than %d bytes", wire.MaxName)
	}
	if cfg.Limits, err = cfg.Limits.Resolve(ctx); err != nil {
		return &usageError{err: err}
	}

	cfg.Invitation, err = readInvitation(ctx, stdout, stderr)
	if ctx.Err() != nil {
		return exitStatus(record.ExitInterrupted)
	}
	if err != nil {
		return tokenMistake(err)
	}

	view := &guestView{out: stderr, limits: cfg.Limits, hubs: cfg.Invitation.Hubs}
	cfg.Name = cmp.Or(cfg.Name, ownName())
	cfg.Version = version()
	cfg.Program = "/proc/self/exe" // stays the same if Zorilla is upgraded meanwhile
	cfg.Stderr = stderr
	cfg.Events = func(e guest.Event) { view.show(time.Now(), e) }

	reason, err := guest.Run(ctx, cfg)
	return view.end(reason, err)
}

// ownName returns USER@HOST.
func ownName() string {
	name := cmp.Or(os.Getenv("USER"), strconv.Itoa(os.Getuid()))
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, _ := os.Hostname()
	return format.Shortened(fmt.Sprintf("%s@%s", name, host), wire.MaxName)
}
