package main

import (
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// fillOmitted returns an error unless the command line has the flags that a saved request lacks and needs. It names the
// optional ones, and empties the list.
func fillOmitted(c *cli.Command, r *workload.Request, info record.RunInfo, stderr io.Writer) error {
	omitted := r.Spec.Omitted
	r.Spec.Omitted = nil

	// Only a sweep with unfinished tasks keeps its --on-end command, and only in the state directory.
	if earlier := r.Spec.Earlier; earlier != nil && earlier.HasOnEnd && info.Archived {
		earlier.HasOnEnd = false
		if sweep := info.Status.Sweep; sweep.Done < sweep.Tasks {
			omitted = append(omitted, workload.Omission{Flag: onEndFlag, Value: "..."})
		}
	}

	if missing := missingFlags(c, omitted, false); len(missing) > 0 {
		err := usage("", "run %s had values that were not saved, because they may be secrets", info.Run)
		if r.Untrusted {
			err = usage("", "run %s had variables, secrets or paths that are not taken from a record that is not yours", info.Run)
		}
		words := flagWords(missing, &r.Spec)
		if slices.Contains(words, "--") && !c.Args().Present() { // the first argument is always the run
			words = slices.Insert(words, 0, info.Run)
		}
		return hint.Errorf(err, "add %s", strings.Join(words, " "))
	}
	if err := takeCommand(c, r, omitted); err != nil {
		return err
	}
	if err := takeOut(c, r, omitted); err != nil {
		return err
	}

	if missing := missingFlags(c, omitted, true); len(missing) > 0 {
		text := "run " + info.Run + " had flags that are not taken from a record that is not yours"
		printLine(stderr, "%s", hint.Add(text, "to use them too, add "+strings.Join(flagWords(missing, &r.Spec), " ")))
	}
	return nil
}

// missingFlags returns the required or the optional omissions that the command line does not make up for.
func missingFlags(c *cli.Command, omitted []workload.Omission, optional bool) (missing []workload.Omission) {
	keyOf := func(setting string) string {
		key, _, _ := strings.Cut(setting, "=")
		return key
	}

	var lacking []string // the flags for which too few values are given
	seen := make(map[string]int)
	for _, o := range omitted {
		seen[o.Flag]++
		if seen[o.Flag] > len(c.StringSlice(o.Flag)) {
			lacking = append(lacking, o.Flag)
		}
	}

	for _, o := range omitted {
		isGiven := c.IsSet(o.Flag)
		switch o.Flag {
		case workload.OmittedCommand:
			_, command := rerunArguments(c)
			isGiven = len(command) > 0
		case "env", "set", "grid":
			isGiven = slices.ContainsFunc(c.StringSlice(o.Flag), func(given string) bool { return keyOf(given) == keyOf(o.Value) })
		case "input", "with", "jvm-opt", "bind", "return":
			isGiven = !slices.Contains(lacking, o.Flag)
		}
		if isPlaceholder(o.Value) && slices.Contains(c.StringSlice(o.Flag), o.Value) { // the user has pasted the hint
			isGiven = false
		}
		if !isGiven && o.Optional == optional {
			missing = append(missing, o)
		}
	}
	return missing
}

// isPlaceholder reports whether the value of an omission lacks a part.
func isPlaceholder(value string) bool {
	return strings.HasSuffix(value, "=VALUE") || strings.Contains(value, "=...") || strings.Contains(value, "?...")
}

// flagWords returns the flags as the user would type them. The command comes last.
func flagWords(flags []workload.Omission, spec *workload.FullSpec) (words []string) {
	var command []string
	for _, o := range flags {
		switch {
		case o.Flag == workload.OmittedCommand:
			command = []string{"--", exactText(spec.Command)}
		case o.Value == "":
			words = append(words, usershell.Quote("--"+o.Flag))
		default:
			words = append(words, usershell.Quote("--"+o.Flag), usershell.Quote(o.Value))
		}
	}
	return append(words, command...)
}

// takeCommand completes a command whose secrets were not saved. The user must type the same command.
func takeCommand(c *cli.Command, r *workload.Request, omitted []workload.Omission) error {
	_, typed := rerunArguments(c)
	if len(typed) == 0 {
		return nil
	}
	if !slices.ContainsFunc(omitted, func(o workload.Omission) bool { return o.Flag == workload.OmittedCommand }) {
		return extraRerunArgument(c, typed[0])
	}

	const advice = "replace each ..., and nothing else, in: %s"
	if slices.Equal(typed, r.Spec.Command) {
		return hint.Errorf(usage("", "the command still lacks its values"), advice, exactText(r.Spec.Command))
	}
	if !slices.Equal(record.PublicCommand(typed), record.PublicCommand(r.Spec.Command)) {
		return hint.Errorf(usage("", "the command differs from that of the record"), advice, exactText(r.Spec.Command))
	}
	r.Spec.Command = typed
	return nil
}

// takeOut applies --out, which can only confirm the directory at a site that a record names.
func takeOut(c *cli.Command, r *workload.Request, omitted []workload.Omission) error {
	if !c.IsSet("out") {
		return nil
	}
	out := c.String("out")
	if out != r.Spec.Out && !slices.Contains(omitted, workload.Omission{Flag: "out", Value: out}) {
		return hint.Errorf(usage("", "rerun cannot change the output directory"), "remove --out, or start again with zorilla run")
	}
	r.Spec.Out = out
	return nil
}
