package tasks

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// Reading says how [Parse] reads lists and sheets. The zero value is valid.
type Reading struct {
	// Command is the command as the user typed it. Its placeholders identify the header of a sheet, and the columns
	// whose cells matter.
	Command []string
	// EachIsCommand is set if a shell runs each line of --each, so that every line that starts with # is a comment.
	EachIsCommand bool
	// AsData takes doubtful lines and cells as they are, instead of refusing them.
	AsData bool
	// Earlier is the sweep that a rerun continues, or nil. A row that is one of its tasks stays that task, even if it has
	// spaces around its cells or looks like a comment.
	Earlier *Sweep

	// Note gets one line for each file of which something was skipped or is unusual. Warn gets one for each file whose rows are read
	// in another way because of Earlier. Both may be nil.
	Note, Warn func(text string)
}

// asDataHint ends the hint for a doubtful line or cell.
const asDataHint = "; to pass it to a task as it is, add --as-data"

// hashError returns the error for a line that starts with #, but is no comment.
func hashError(line int, text string) error {
	err := fmt.Errorf("line %d starts with #, and may be a comment or a task: %s", line, excerpt(text))
	return hint.Errorf(err, `to skip it, start the line with "# ", including the space`+asDataHint)
}

// excerpt quotes the start of a line or cell for a message.
func excerpt(text string) string { return strconv.Quote(format.Shortened(text, 50)) }

// A lineSet counts some lines of a file, and remembers the first few.
type lineSet struct {
	first []string
	count int
}

func (l *lineSet) add(line int) {
	const maxListed = 3
	l.count++
	if len(l.first) < maxListed {
		l.first = append(l.first, strconv.Itoa(line))
	}
}

func (l *lineSet) String() string {
	return format.Plural(l.count, "line") + " " + shortlist.Join(l.first, l.count)
}

// omissions records the parts of a list or sheet that are in no task.
type omissions struct {
	title    string // the first line of the title
	titles   lineSet
	comments lineSet
	headers  lineSet // repeated headers
	spaces   lineSet
	columns  int // those without a name and without values

	// These parts are not skipped, but the user may not expect how they are read.
	headerComment int // the line of a header that looks like a comment
	hasRowNames   bool
	breaks        lineSet // rows with a line break in a cell that the command uses

	kept lineSet // the lines that keep their spaces or are no comments, because of [Reading].Earlier
}

// report tells the user about the omissions in a file.
func (r *Reading) report(file string, o *omissions) {
	var parts []string
	add := func(count int, text string) {
		if count > 0 {
			parts = append(parts, text)
		}
	}
	add(o.titles.count, fmt.Sprintf("the title %s (%v)", excerpt(o.title), &o.titles))
	add(o.comments.count, fmt.Sprintf("%d %s (%v)", o.comments.count, format.Plural(o.comments.count, "comment"), &o.comments))
	add(o.headers.count, fmt.Sprintf("the repeated header (%v)", &o.headers))
	add(o.spaces.count, fmt.Sprintf("spaces around values (%v)", &o.spaces))
	add(o.columns, fmt.Sprintf("%d empty %s", o.columns, format.Plural(o.columns, "column")))
	if len(parts) > 0 {
		parts = []string{"skipped " + strings.Join(parts, ", ")}
	}

	add(o.headerComment, fmt.Sprintf("the comment in line %d is the header", o.headerComment))
	if o.hasRowNames {
		parts = append(parts, "the rows start with R's row names, which are in {column1}")
	}
	add(o.breaks.count, fmt.Sprintf("a quoted cell has a line break (%v)", &o.breaks))
	if len(parts) > 0 && r.Note != nil {
		r.Note(format.Shown(file) + ": " + strings.Join(parts, "; "))
	}

	if o.kept.count > 0 && r.Warn != nil {
		text := fmt.Sprintf("%s: the sweep already has tasks with the spaces or comments of %v, and keeps those values", format.Shown(file), &o.kept)
		r.Warn(hint.Add(text, "to correct the tasks, remove the spaces and comments from the file, and run zorilla rerun"))
	}
}

// earlierRows finds the rows of a file among the tasks of [Reading].Earlier.
type earlierRows struct {
	params []Param        // the columns of the earlier sheet, or the parameter of the earlier list
	index  map[string]int // positions in their Values, by rowKey; built on first use
}

// earlierRows returns the values of those parameters of Earlier for which match is true.
func (r *Reading) earlierRows(match func(Param) bool) earlierRows {
	if r.Earlier == nil {
		return earlierRows{}
	}
	params := slices.DeleteFunc(slices.Clone(r.Earlier.Params), func(p Param) bool { return !match(p) })
	if slices.ContainsFunc(params, func(p Param) bool { return len(p.Values) != len(params[0].Values) }) { // a damaged record
		return earlierRows{}
	}
	return earlierRows{params: params}
}

// find returns the position of the earlier row with the given values.
func (e *earlierRows) find(values ...string) (position int, ok bool) {
	if len(e.params) == 0 {
		return 0, false
	}

	if e.index == nil {
		e.index = make(map[string]int)
		row := make([]string, len(e.params))
		for i := range e.params[0].Values {
			for column, p := range e.params {
				row[column] = p.Values[i]
			}
			e.index[rowKey(row)] = i
		}
	}
	position, ok = e.index[rowKey(values)]
	return position, ok
}

// rowKey returns a text that is equal for the values in a file and those that a sweep has stored for them. The latter may
// have slashes in place of Windows' backslashes, and carriage returns from line ends.
func rowKey(values []string) string {
	return strings.ReplaceAll(strings.ReplaceAll(strings.Join(values, "\x00"), "\r", ""), `\`, "/")
}
