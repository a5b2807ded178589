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
	"unicode"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// checkForeign returns an error unless the user has asked for the rerun of somebody else's record: by naming its
// directory and the sites. The request must be a result of [workload.Request.Distrust].
func checkForeign(c *cli.Context, r *workload.Request, info record.RunInfo) error {
	arg := c.Args().First()
	namesDirectory := sameDir(arg, info.Out) || (isLast(arg) && sameDir(record.LastTarget("."), info.Out))
	namesSites := slices.ContainsFunc([]string{"site", "sites", "session"}, c.IsSet)
	dir := filepath.Clean(terminal.ShortPath(info.Out))

	if !namesDirectory || !namesSites {
		words := []string{"zorilla", "rerun", usershell.Quote(dir), "--site", "SITE"}
		if !isSweep(info) {
			words = append(words, "--all")
		}
		words = append(words, flagWords(missingFlags(c, r.Spec.Omitted, false), &r.Spec)...)
		err := usage("", "the record in %s is not yours, or its key is gone; its command is: %s", quoted.Path(dir), exactText(r.Spec.Command))
		return hint.Errorf(err, "if you trust that command, name the directory and the sites: %s", strings.Join(words, " "))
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
		if !d.IsDir() && !d.Type().IsRegular() {
			err := usage("", "%s is a link or a special file, in a record that is not yours", quoted.Path(filepath.Clean(terminal.ShortPath(path))))
			return hint.Errorf(err, "remove it")
		}

		parent := filepath.Dir(path)
		isResult := parent == out && (strings.HasPrefix(d.Name(), "task-") || strings.HasPrefix(d.Name(), "worker-"))
		if d.IsDir() && (isResult || path == filepath.Join(out, record.ReplacedDir)) {
			return fs.SkipDir
		}
		return nil
	})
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
	if isSweep(info) { // the error names the run
		return &usageError{err: err}
	}
	return usage("", "cannot read the command of run %s: %w", info.Run, err)
}
