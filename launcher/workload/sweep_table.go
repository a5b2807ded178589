package workload

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// ValuePath returns the local path that a value of a sweep may name. As in an argument, "~/" is the home directory.
func (j *Job) ValuePath(value string) string {
	if rest, ok := strings.CutPrefix(value, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	return j.Path(value)
}

// checkColumnNames returns an error if a shell command line names a column that the table lacks. It warns if the
// command names no column.
func (r *resolver) checkColumnNames(typed *tasks.Command) error {
	sweep := r.job.Sweep
	c := r.command
	columns := sweep.Columns()
	if columns == nil {
		return nil
	}

	for _, text := range c.PlainText() {
		if err := sweep.CheckPlaceholders([]string{text}); err != nil {
			return err
		}
	}
	if !usesColumn(sweep, typed) {
		c.Notes = append(c.Notes, hint.Add("the command names no column of --table, so the cells are not passed to it", "add a placeholder such as {"+columns[0]+"}"))
	}
	return nil
}

// checkTable examines the cells of --table. The placeholders of a shell command line must be separate arguments.
func (r *resolver) checkTable() error {
	j := r.job
	if r.named == nil || r.named.Columns() == nil {
		return nil
	}
	if _, atSite := sites.ParsePath(r.spec.Table); atSite { // its cells name no local files
		return nil
	}
	if warning := r.missedFile(); warning != "" {
		j.Warnings = append(j.Warnings, warning)
	}
	return nil
}

// missedFile returns a warning about the first cell that names no file, but was probably meant to.
func (r *resolver) missedFile() string {
	j := r.job
	dir := filepath.Dir(r.spec.Table)
	for _, p := range r.named.Params {
		hasDir := func(word string) bool { return strings.Contains(word, "/{"+p.Name+"}") }
		if !p.Column || slices.ContainsFunc(r.spec.Command, hasDir) {
			continue
		}

		for _, cell := range p.Values {
			trimmed := strings.TrimSpace(cell)
			mayBeElsewhere := dir != "." || trimmed != cell
			if !mayBeElsewhere || !strings.ContainsAny(cell, "./") || exists(j.Path(cell)) {
				continue
			}

			problem := fmt.Sprintf("--table: the cell %q of column %s names no file", cell, p.Name)
			switch beside := filepath.Join(dir, cell); {
			case exists(j.Path(trimmed)):
				return hint.Add(problem+", because it has spaces around it", "remove those spaces")
			case !format.IsAbs(cell) && exists(j.Path(beside)):
				return hint.Add(fmt.Sprintf("%s in the current directory, but %s exists", problem, format.Shown(beside)),
					fmt.Sprintf("run the command in %s, or write %s in the command", usershell.Quote(dir), usershell.Quote(filepath.ToSlash(dir)+"/{"+p.Name+"}")))
			}
		}
	}
	return ""
}

// usesColumn reports whether a command has a placeholder for a column of --table.
func usesColumn(sweep *tasks.Sweep, c *tasks.Command) bool {
	for i, p := range sweep.Params {
		if p.Column && c.Uses(i) {
			return true
		}
	}
	return false
}
