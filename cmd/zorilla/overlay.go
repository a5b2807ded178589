package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// psOverlay shows the overlay network of one run.
func psOverlay(ctx context.Context, c *cli.Command, stdout *os.File) error {
	if c.NArg() > 1 {
		return usage(c.FullName(), "--overlay takes at most one RUN")
	}

	state, err := openState()
	if err != nil {
		return err
	}
	name, err := liveRun(c, state)
	if err != nil {
		return err
	}

	launcher, err := control.OpenRun(state, name)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	o, err := launcher.Overlay(ctx)
	if err != nil {
		return err
	}

	if c.Bool("json") {
		return printJSONLine(stdout, struct {
			V   int    `json:"v"`
			Run string `json:"run"`
			record.Overlay
		}{jsonVersion, name, o})
	}
	return writeOverlay(terminal.PlainFile{File: stdout}, o)
}

// liveRun returns the run that the argument names or, without an argument, the only running run.
func liveRun(c *cli.Command, state *record.State) (string, error) {
	if c.NArg() == 1 {
		info, err := findRun(c, state, c.Args().First())
		if err != nil {
			return "", err
		}
		if !info.Running {
			return "", fmt.Errorf("run %s: %w", info.Header.Run, record.ErrNotRunning)
		}
		return info.Header.Run, nil
	}

	running, err := state.Runs()
	if err != nil {
		return "", err
	}
	running = slices.DeleteFunc(running, func(r record.RunInfo) bool { return !r.Running })

	switch len(running) {
	case 0:
		return "", errors.New("no run is running")
	case 1:
		return running[0].Header.Run, nil
	}
	return "", withRunsHint(usage("", "%d runs are running, so --overlay needs a RUN", len(running)))
}

// writeOverlay writes an overlay as two tables: nodes, by site and role, and
// links.
func writeOverlay(out io.Writer, o record.Overlay) error {
	order := make(map[string]int)
	slices.SortStableFunc(o.Nodes, func(a, b record.OverlayNode) int {
		return cmp.Or(cmp.Compare(roleOrder(a.Role), roleOrder(b.Role)), cmp.Compare(a.Site, b.Site), cmp.Compare(a.Host, b.Host), cmp.Compare(a.ID, b.ID))
	})
	for i, n := range o.Nodes {
		order[n.ID] = i
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tROLE\tSITE\tHOST\tSLOTS\tHUBS\tCOORDINATE (MS)")
	for _, n := range o.Nodes {
		var hubs []string
		for _, h := range n.Hubs {
			hubs = append(hubs, shortID(h))
		}
		state := coordinateText(n.Coordinate)
		if n.Lost {
			state = "unreachable"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", shortID(n.ID), n.Role, n.Site, dash(n.Host), dash(blankIfZero(n.Slots)), dash(strings.Join(hubs, " ")), state)
	}
	if err := w.Flush(); err != nil {
		return err
	}

	if len(o.Links) == 0 {
		return nil
	}

	for i, l := range o.Links {
		if order[l.A] > order[l.B] {
			o.Links[i].Reverse()
		}
	}
	slices.SortStableFunc(o.Links, func(a, b record.OverlayLink) int {
		return cmp.Or(cmp.Compare(order[a.A], order[b.A]), cmp.Compare(order[a.B], order[b.B]))
	})

	fmt.Fprintln(w, "\nLINK\t\tPATH\tRTT\tSENT\tRECEIVED")
	for _, l := range o.Links {
		rtt := "-"
		if l.RTTMS > 0 {
			rtt = fmt.Sprintf("%.3g ms", l.RTTMS)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", shortID(l.A), shortID(l.B), l.Path, rtt, trafficText(l.AToB), trafficText(l.BToA))
	}
	return w.Flush()
}

// trafficText formats the bytes in one direction of a link, where 0 means unknown.
func trafficText(bytes int64) string {
	if bytes == 0 {
		return "-"
	}
	return bytesize.Format(bytes)
}

// roleOrder returns the position of a role in the table of nodes.
func roleOrder(role wire.Role) int {
	return slices.Index([]wire.Role{wire.RoleLauncher, wire.RoleHub, wire.RolePilot}, role)
}

// shortID returns a prefix of a node ID that is long enough to distinguish nodes.
func shortID(id string) string { return id[:min(len(id), 8)] }

func coordinateText(c *record.OverlayCoordinate) string {
	if c == nil {
		return "-"
	}
	var text []string
	for _, x := range c.PositionMS {
		text = append(text, fmt.Sprintf("%.1f", x))
	}
	return fmt.Sprintf("%s +%.1f", strings.Join(text, " "), c.HeightMS)
}

func blankIfZero(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
