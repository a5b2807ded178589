package project

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
)

// Added returns a message that lists the ignored files and earlier results that are sent because the program reads them.
// It returns "" if there are none.
func (c *Contents) Added() string {
	var names []string
	var total amount
	for _, n := range c.needs {
		if n.problem == noProblem && n.size.files > 0 {
			names = append(names, Shown(c.loc.workDir, n.path))
			total = total.plus(n.size)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return fmt.Sprintf("also sending %s, which the program reads: %s", shortlist.Of(slices.Compact(names), maxListed), total)
}

// readCredentials returns the files that stay behind because they assign a password or a token, with their readers.
func (c *Contents) readCredentials() map[string]string {
	readers := make(map[string]string)
	for _, n := range c.needs {
		for _, file := range n.credentials {
			readers[file] = n.source
		}
	}
	return readers
}

// A MissingInputError reports a path that the started program reads, but that is not sent unless the user asks for that.
type MissingInputError struct {
	Reader string // the source file that names it
	Path   string // as the user would type it; may have wildcards

	problem problem
}

func (e *MissingInputError) Error() string {
	var reason string
	switch e.problem {
	case isTooLarge:
		reason = fmt.Sprintf("is too large to be added (the limit is %d files and 1 GiB in all)", maxFiles)
	case hasResultCode:
		reason = "has scripts or programs that an earlier run wrote"
	case isUnclear:
		return fmt.Sprintf("%s reads some of the files in %s, and its text does not show which ones to send", e.Reader, e.Path)
	case isOutside:
		reason = "is outside the project"
	case isForStranger:
		reason = "is not sent to a sandbox or a guest unless you name it"
	case isInSharedDir:
		reason = "is not sent from a directory that is no project, such as your home directory, unless you name it"
	default:
		reason = "will point to the results of this run"
	}
	return fmt.Sprintf("%s reads %s, which %s", e.Reader, e.Path, reason)
}

// CheckInputs returns a [*MissingInputError] if the latest scan has left out a path that the program reads. Many programs
// would succeed without it, and give a wrong result.
func (p *Project) CheckInputs() error {
	i := slices.IndexFunc(p.Contents.needs, func(n need) bool { return n.problem != noProblem })
	if i < 0 {
		return nil
	}
	n := p.Contents.needs[i]

	e := &MissingInputError{Reader: "the command", Path: Shown(p.workDir, n.path), problem: n.problem}
	if n.source != "" {
		e.Reader = Shown(p.workDir, n.source)
	}

	input := n.input(p.Location)
	line := p.ignoreLine(input)
	if in(p.Root, input) {
		line = "/" + line
	}

	purpose := "to send it"
	if n.problem == isForStranger {
		purpose = "if you trust the job with it"
	}
	advice := "add --input " + ShellArgument(Shown(p.workDir, input))
	if strings.Contains(input, "*") {
		advice = "move those files to a directory, and add --input DIR"
	}
	err := hint.Errorf(e, "%s, %s", purpose, advice)
	return hint.Errorf(err, "to run without it, add the line %s to %s", line, p.shown(ownRules))
}

// input returns the local path that stands for a need in a hint. It has wildcards only if the need is not in one directory
// of its own.
func (n need) input(loc *Location) string {
	fixed := fixedPart(n.path)
	if !in(fixed, loc.start) {
		return fixed
	}
	if len(n.files) == 0 {
		return n.path
	}

	top, _, isInDir := strings.Cut(slashed(fixed, loc.localPath(n.files[len(n.files)-1])), "/")
	if !isInDir && len(n.files) > 1 {
		return n.path
	}
	return filepath.Join(fixed, top)
}
