package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// noteRerunFlags makes the rerun of a sweep report the flags of earlier reruns that still apply, and saves its own
// flags for the next one. It also sets the sweep's present command. The flags of c must have been applied to r.
// Latest is the run that r continues.
func noteRerunFlags(c *cli.Command, r *workload.Request, latest record.RunInfo) {
	if r.Spec.Earlier == nil {
		return
	}

	// The flags that name tasks are part of the sweep. No rerun inherits --max-cost or --ui.
	var given [][]string
	inherited := slices.DeleteFunc(r.Spec.RerunFlags, func(flag []string) bool { return isWithdrawn(flag, r) })
	for _, f := range rerunFlags(r, r).without(taskFlags...).without("max-cost", "ui") {
		if !c.IsSet(f.name()) {
			continue
		}
		_, isList := f.Flag.(*cli.StringSliceFlag)
		typed := typedFlags(c, f)
		inherited = slices.DeleteFunc(inherited, func(old []string) bool {
			isRepeated := slices.ContainsFunc(typed, func(flag []string) bool { return slices.Equal(flag, old) })
			return isRepeated || (!isList && old[0] == "--"+f.name())
		})
		given = append(given, typed...)
	}

	r.Spec.Earlier.Inherited = shellquote.JoinReadable(slices.Concat(inherited...))
	r.Spec.RerunFlags = slices.Concat(inherited, given)
	r.Spec.Earlier.SweepCommand = runCommandOf(*r)
	r.Spec.Earlier.UnnamedTasks = latest.UnnamedTasks

	hasName := r.Spec.Name == latest.RunName && !latest.NameFromScript
	r.Spec.Earlier.Renames = c.IsSet("name") && !hasName
}

// runCommandOf returns the command line of "zorilla run" that makes a request, without secrets. It omits the flags
// that only present the run.
func runCommandOf(r workload.Request) []string {
	if r.Spec.Jobs == workload.None { // only a rerun accepts -j 0
		r.Spec.Jobs = 0
	}
	if rel, isInside := disk.RelInside(r.Spec.Dir, r.Spec.Out); isInside && !strings.Contains(rel, ":") { // not SITE:PATH
		r.Spec.Out = rel
	}
	flags := jobFlags(&r).without(onEndFlag).arguments()
	if len(r.Spec.Command) > 0 && strings.HasPrefix(r.Spec.Command[0], "-") {
		flags = append(flags, "--")
	}

	launcher := record.PublicCommand(append([]string{"zorilla", "run"}, flags...))
	return record.ShortCommand(append(launcher, record.PublicCommand(r.Spec.Command)...))
}

// typedFlags returns the words of each use of a flag, without secrets. It omits a flag that is turned off.
func typedFlags(c *cli.Command, f boundFlag) (flags [][]string) {
	name := f.name()
	values := []string{fmt.Sprint(c.Value(name))} // c.String is empty for an integer flag
	switch f.Flag.(type) {
	case *cli.BoolFlag:
		if !c.Bool(name) {
			return nil
		}
		return [][]string{{"--" + name}}
	case *cli.StringSliceFlag:
		values = c.StringSlice(name)
	}

	for _, value := range values {
		flags = append(flags, record.PublicCommand([]string{"--" + name, value}))
	}
	return flags
}

// isWithdrawn reports whether another flag has ended the effect of an earlier rerun's flag on r.
func isWithdrawn(flag []string, r *workload.Request) bool {
	switch flag[0] {
	case "--session":
		return r.Machines.Session == ""
	case "--trust-guests":
		return !r.Spec.TrustGuests
	case "--set":
		return !slices.ContainsFunc(r.Machines.Set, func(setting string) bool {
			return slices.Equal(flag, record.PublicCommand([]string{"--set", setting}))
		})
	}
	return false
}
