package main

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// collect downloads the results that hosts store for a run which cannot be taken over. It reports whether it found any.
func collect(c *cli.Context, state *record.State, info record.RunInfo, stderr *os.File) (found bool, err error) {
	name := info.Header.Run
	owner, _ := state.Run(info.Owner()) // a session whose record is gone has no leftovers
	parked := slices.ContainsFunc(owner.Leftovers, func(m record.Resource) bool {
		return m.Kind == record.KindResults && (info.Session == "" || m.Details.Out == info.Header.Out)
	})

	succeeded := info.Ended && info.Status.Exit == 0 && info.Name == ""
	mayHaveFinished := !succeeded && !owner.Running && len(owner.Leftovers) > 0
	if !parked && !mayHaveFinished {
		return false, nil
	}

	screen := terminal.NewScreen(stderr, stderr, false)
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	access, _, err := recordedAccess(c, screen, asker)
	if err != nil {
		return false, err
	}
	ctx, stop := interruptible(c.Context, screen, asker, "the results remain at their sites")
	defer stop()

	downloads, err := frontend.Collect(ctx, cleanup.Options{Access: access}, info, func(l inplace.Line) { screen.Printf("%s", inPlaceText(l)) })
	for _, d := range downloads {
		screen.Printf("run %s: %s", name, downloadText(d))
	}
	if errors.Is(err, cleanup.ErrGone) {
		advice := "repeat the command of the run"
		if _, notSweep := workload.ReadSweep(info.Path); notSweep == nil {
			advice = "run zorilla rerun " + name
		}
		err = hint.Errorf(err, "to compute them again, %s", advice)
	}
	switch {
	case ctx.Err() != nil:
		err = exitStatus(record.ExitInterrupted)
	case err != nil:
		err = fmt.Errorf("collect the results of run %s: %w", name, err)
	}
	return len(downloads) > 0, err
}

func downloadText(d cleanup.Download) string {
	text := fmt.Sprintf("fetched the results from %s to %s", d.Host, terminal.ShortPath(d.Dir))
	if d.Skipped > 0 {
		text += fmt.Sprintf("; skipped special files and links that lead outside the results: %d", d.Skipped)
	}
	if d.Substitutes > 0 {
		text += fmt.Sprintf("; names and links that this file system cannot represent: %d, listed in the files %s", d.Substitutes, tree.ListName)
	}
	return text
}
