package workload

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// lastInText matches zorilla-last as the first element of a relative path, and captures the text around it.
var lastInText = lazyregexp.New(`((?:^|[\s'"=@,<(])(?:\.[/\\])?)zorilla-last($|[\s'"/\\,;|&)])`)

// pinLast replaces zorilla-last in the request with the directory that it means now; see [record.OwnLast]. Once the run
// has started, and in a rerun, it leads to the run's own results. The slices of the Spec are not changed. It returns
// an error if the request has that name, and only other users have results in the directory.
func (s *FullSpec) pinLast(stateDir string) error {
	if s.Batch != nil || s.Earlier != nil {
		return nil
	}
	dir, _ := filepath.Abs(s.Dir) // a later step reports a missing current directory
	out, otherUser := record.OwnLast(dir, stateDir)
	parent, run := record.SplitOut(cmp.Or(out, record.LastTarget(dir)))
	if run == "" || parent != dir {
		return nil
	}

	pinned := path.Join(record.RunsDir, run)
	isUsed := false
	pin := func(text string) string {
		if !strings.Contains(text, record.LastOut) || !lastInText.MatchString(text) {
			return text
		}
		isUsed = true
		return lastInText.ReplaceAllString(text, "${1}"+pinned+"${2}")
	}
	pinAll := func(list []string) []string {
		list = slices.Clone(list)
		for i, text := range list {
			list[i] = pin(text)
		}
		return list
	}
	if s.Project == "" { // otherwise the command runs in another directory
		s.Command = pinAll(s.Command)
		s.Each = pinAll(s.Each)
		s.Grid = pinAll(s.Grid)
	}
	s.Stdin = pin(s.Stdin)
	s.Table = pin(s.Table)

	s.Inputs = slices.Clone(s.Inputs)
	for i, in := range s.Inputs {
		if src := pin(in.Src); src != in.Src && !in.IsRemote() {
			s.Inputs[i].Src = src
			s.Inputs[i].Dst = cmp.Or(in.Dst, path.Clean(filepath.ToSlash(in.Src)))
		}
	}

	if isUsed && otherUser != "" {
		err := fmt.Errorf("%s leads to the results of user %s, and you have none in this directory", record.LastOut, otherUser)
		return hint.Errorf(err, "if you mean those results, write %s instead", pinned)
	}
	return nil
}
