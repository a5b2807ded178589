package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// checkForeign returns an error unless the user has asked for the rerun of somebody else's record: by naming its
// directory and the sites. The request must be a result of [workload.Request.Distrust].
func checkForeign(c *cli.Command, r *workload.Request, info record.RunInfo) error {
	arg := c.Args().First()
	namesDirectory := sameDir(arg, info.Out) || (isLast(arg) && sameDir(record.LastTarget("."), info.Out))
	namesSites := slices.ContainsFunc([]string{"site", "sites", "session"}, c.IsSet)
	dir := filepath.Clean(terminal.ShortPath(info.Out))

	if !namesDirectory || !namesSites {
		var words []string
		if !namesDirectory && arg != "" {
			words = append(words, usershell.Quote(dir), "in place of", usershell.Quote(arg)+", and")
		} else if !namesDirectory {
			words = append(words, usershell.Quote(dir))
		}
		if !namesSites {
			words = append(words, "--site SITE")
		}
		words = append(words, flagWords(missingFlags(c, r.Spec.Omitted, false), &r.Spec)...)

		flags := strings.TrimSuffix(strings.Join(words, " "), ", and")
		err := usage("", "the record in %s is not yours, or its key is gone; its command is: %s", quoted.Path(dir), exactText(r.Spec.Command))
		return hint.Errorf(err, "if you trust that command, name the directory and the sites: add %s", flags)
	}

	if r.Spec.Sandbox && c.IsSet("sandbox") && !c.Bool("sandbox") {
		err := usage("", "the record in %s is not yours, so it keeps its --sandbox", quoted.Path(dir))
		return hint.Errorf(err, "remove --sandbox=false, or start again with zorilla run")
	}
	if c.Bool(detachFlagName) {
		err := usage("", "the record in %s is not yours, and with --detach you would not see its command", quoted.Path(dir))
		return hint.Errorf(err, "remove --detach; the run also continues if you close the terminal")
	}
	return checkNoLinks(info.Out)
}

// checkNoLinks returns an error if a link could lead Zorilla out of an output directory when it reads or writes its own
// files there. The results of tasks may have links.
func checkNoLinks(out string) error {
	return filepath.WalkDir(out, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == out {
			return err
		}
		if !d.IsDir() && !d.Type().IsRegular() && !leadsToResult(out, path) {
			err := usage("", "%s is a link or a special file, in a record that is not yours", quoted.Path(filepath.Clean(terminal.ShortPath(path))))
			return hint.Errorf(err, "remove it")
		}

		isResult := filepath.Dir(path) == out && isResultName(d.Name())
		if d.IsDir() && (isResult || path == filepath.Join(out, record.ReplacedDir)) {
			return fs.SkipDir
		}
		return nil
	})
}

func isResultName(name string) bool {
	return strings.HasPrefix(name, "task-") || strings.HasPrefix(name, "worker-")
}

// leadsToResult reports whether path is a link such as best -> task-7, which the user has added to an output directory.
func leadsToResult(out, path string) bool {
	name := filepath.Base(path)
	isZorillas := strings.HasPrefix(name, ".") || slices.Contains([]string{record.RecordsDir, record.ReplacedDir, "checkpoints"}, name)
	target, err := filepath.EvalSymlinks(path)
	if err != nil || isZorillas || filepath.Dir(path) != out {
		return false
	}
	below, isInside := disk.RelInside(project.Real(out), target)
	return isInside && isResultName(below)
}

// keepOwnSandbox gives a foreign request the sandbox of the user's own last run in the same output directory. Whoever has
// continued that sweep could otherwise remove it.
func (s *runScope) keepOwnSandbox(r *workload.Request, info record.RunInfo) {
	for _, run := range slices.Backward(s.own) {
		if !sameDir(run.Out, info.Out) {
			continue
		}
		if saved, err := workload.ReadRequest(run); err == nil && !saved.Untrusted {
			r.Spec.Sandbox = r.Spec.Sandbox || saved.Spec.Sandbox
			return
		}
	}
}

// checkWritable returns an error if the user cannot add a run to the record of a sweep.
func checkWritable(info record.RunInfo) error {
	root, err := record.OpenOutRoot(filepath.Join(info.Out, record.RecordsDir))
	if err == nil {
		defer root.Close()
		err = (&record.Out{Root: root}).Probe()
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		err := usage("", "you cannot write to %s", quoted.Path(filepath.Clean(terminal.ShortPath(info.Out))))
		return hint.Errorf(err, "continue in a copy of the project that includes this directory, or ask its owner for access")
	}
	return nil // the run reports any other error
}

// showForeign prints the command line that a rerun has made from somebody else's record, also with --quiet. The record
// could hide a part of its command behind a form that is masked or shortened elsewhere, so command is printed as it is.
func showForeign(r workload.Request, command []string, run string, stderr io.Writer) {
	r.Spec.Command = nil
	printLine(stderr, "the record of run %s is not yours, or its key is gone; its command is:", run)
	fmt.Fprintf(stderr, "  %s\n", exactText(slices.Concat(runCommandOf(r), command)))
}

// exactText returns a command line in which no character is invisible or acts on the terminal.
func exactText(command []string) string {
	words := make([]string, len(command))
	for i, word := range command {
		words[i] = shellquote.Readable(word)
		if strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsPrint(r) }) {
			words[i] = "$" + strconv.QuoteToASCII(word)
		}
	}
	return strings.Join(words, " ")
}

// requestError returns the error for a rerun whose request cannot be read.
func requestError(info record.RunInfo, err error) error {
	if _, isMissing := errors.AsType[*workload.NoRequestError](err); isMissing {
		return hint.Errorf(&usageError{err: err},
			"continue it with the account that started it, or start again with zorilla run; its command was: %s", exactText(info.PresentCommand()))
	}
	if !isSweep(info) { // the error of a sweep names its run
		err = fmt.Errorf("cannot read the command of run %s: %w", info.Run, err)
	}
	if info.Archived && len(hint.Of(err).Hints()) == 0 {
		err = hint.Errorf(err, "restore %s from a copy, or start again with zorilla run", record.RecordPath(info.Run, record.RequestName))
	}
	return &usageError{err: err}
}
