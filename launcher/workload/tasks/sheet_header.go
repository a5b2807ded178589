package tasks

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// maxTitleRows is the number of rows among which the header of a sheet is searched. Comments do not count.
const maxTitleRows = 100

// A header is the row that names the columns of a sheet, if it has a certain delimiter.
type header struct {
	row
	below scanner // reads the rows after it
	score int     // the number of wanted names that it has

	isComment bool
}

// A headerSearch finds the header of a sheet.
type headerSearch struct {
	file   string
	start  scanner // has a delimiter only if the file states it
	wanted nameSet
}

// A nameSet holds the texts between the braces of a command, which may be names of columns. Each maps to the text without
// its modifier.
type nameSet map[string]string

func namesIn(command []string) nameSet {
	names := make(nameSet)
	for _, word := range command {
		for _, at := range braces.FindAllStringSubmatchIndex(word, -1) {
			text := word[at[2]:at[3]]
			name, _ := cutModifier(text)
			isVariable := strings.HasSuffix(word[:at[0]], "$")
			if name != "" && name != "#" && !isVariable {
				names[text] = name
				names[name] = name
			}
		}
	}
	return names
}

func (n nameSet) has(name string) bool { return n[name] != "" }

// score returns how many different names of the set are in a row.
func (n nameSet) score(r *row) int {
	found := make(map[string]bool)
	for _, c := range r.cells {
		if name := n[trim(c.value)]; name != "" {
			found[name] = true
		}
	}
	return len(found)
}

// hasNamesOf reports whether a row has each name of the set that another row has.
func (n nameSet) hasNamesOf(r, other *row) bool {
	return n.score(&row{cells: slices.Concat(r.cells, other.cells)}) == n.score(r)
}

// delimiterLine matches the first line with which a file tells Excel its delimiter.
var delimiterLine = lazyregexp.New(`^"?sep=([^"])"?[,;\t ]*$`)

func newHeaderSearch(file, text string, wanted nameSet) *headerSearch {
	h := &headerSearch{file: file, start: scanner{text: text, line: 1}, wanted: wanted}
	h.start.onlyReturns = !strings.Contains(text, "\n")
	first, _ := cutLine(text)
	if m := delimiterLine.FindStringSubmatch(first); m != nil {
		h.start.skipLine()
		h.start.delimiter = m[1]
	}
	return h
}

// find returns the first row that has the most wanted names, once for each delimiter that it may have. The most likely
// delimiter is first. The result is empty if the sheet has no rows.
func (h *headerSearch) find() (best []header) {
	perfect := len(slices.Compact(slices.Sorted(maps.Values(h.wanted))))
	var comment scanner // at the comment above the first row, if there is one
	for s, rows := h.start, 0; s.text != "" && rows < maxTitleRows; {
		if isComment(s.text) {
			if rows == 0 {
				comment = s
			}
			s.skipLine()
			continue
		}

		found := h.readings(s)
		if found[0].width() > 0 {
			rows++
			if best == nil || h.isBetter(&found[0], &best[0]) {
				best = found
			}
			if best[0].score == perfect {
				return best
			}
		}
		s.skipLine()
	}

	if comment.text != "" {
		if found := h.commentedReadings(comment); best != nil && found[0].score > best[0].score {
			for i := range found {
				found[i].isComment = true
			}
			return found
		}
	}
	return best
}

// isBetter reports whether a later row is more likely the header than an earlier one. It must have the names of that one
// too, because braces may hold other text, and a task may have the cells 2 and 3 of a pattern such as A{2}C{3}.
func (h *headerSearch) isBetter(later, earlier *header) bool {
	return later.score > earlier.score && h.wanted.hasNamesOf(&later.row, &earlier.row)
}

// commentedReadings is like readings, for a header that is written as a comment, as NumPy does.
func (h *headerSearch) commentedReadings(s scanner) []header {
	literal := h.readings(s) // the first column may be named "# of reads"
	_, s.text, _ = strings.Cut(s.text, "#")
	s.text = strings.TrimLeft(s.text, " ")
	if found := h.readings(s); found[0].score >= literal[0].score {
		return found
	}
	return literal
}

// readings returns the next row for each of the delimiters that give it the most wanted names.
func (h *headerSearch) readings(s scanner) (best []header) {
	for _, delimiter := range h.delimiters(s.text) {
		one := header{below: s}
		one.below.delimiter = delimiter
		one.row = one.below.row(nil)
		one.score = h.wanted.score(&one.row)

		switch {
		case best == nil || one.score > best[0].score:
			best = []header{one}
		case one.score == best[0].score && best[0].below.delimiter != "\t": // a name seldom contains a tab
			best = append(best, one)
		}
	}
	return best
}

// firstRow matches a row that may have line breaks in quotes, and quotedText the quoted cells in it.
var (
	firstRow   = lazyregexp.New(`("[^"]*"|[^\r\n])+`)
	quotedText = lazyregexp.New(`"[^"]*"`)
)

// delimiters returns the possible delimiters of the first row of a text, the most likely first.
func (h *headerSearch) delimiters(text string) (list []string) {
	if h.start.delimiter != "" {
		return []string{h.start.delimiter}
	}

	line, _ := cutLine(text)
	if strings.Count(line, `"`)%2 == 1 {
		const maxWrapped = 4096 // bytes of a header after its first line
		line = firstRow.FindString(text[:min(len(text), len(line)+maxWrapped)])
	}
	names := line
	if strings.Contains(line, `"`) {
		names = quotedText.ReplaceAllString(line, "")
	}

	count := func(delimiter string) int { return strings.Count(names, delimiter) }
	list = []string{"\t", ";", ","}
	if count(",") > count(";") {
		list = []string{"\t", ",", ";"}
	}
	list = slices.DeleteFunc(list, func(delimiter string) bool { return count(delimiter) == 0 })

	switch {
	case len(list) > 0:
		return list
	case trim(names) == "" && strings.Contains(line, `" "`): // R's write.table
		return []string{" "}
	case strings.EqualFold(path.Ext(h.file), ".tsv"):
		return []string{"\t"}
	}
	return []string{","}
}

// skipTitle records the lines above the header as omitted. It returns an error if they may be rows of the table.
func (h *headerSearch) skipTitle(head *header, omitted *omissions) error {
	s := h.start
	s.delimiter = head.below.delimiter
	var full, partial []row // the rows that resemble data
	isApart := false        // an empty row precedes the header
	for s.line < head.line {
		number := s.line
		line := s.skipLine()
		if isComment(line) {
			if head.mayBeTaskBelow(line, number) {
				err := fmt.Errorf("line %d may be a comment or the header, and the command names no column: %s", number, excerpt(line))
				return hint.Errorf(err, `if it is the header, remove its "#"; otherwise add an empty line below it`)
			}
			omitted.comments.add(number)
			continue
		}

		r := s.split(line, number)
		filled := r.filled()
		isApart = filled == 0
		if filled == 0 {
			continue
		}
		if r.isSection() {
			return sectionError(&r)
		}

		isPhrase := filled == 1 && strings.Contains(r.cells[r.first()].value, " ")
		switch {
		case len(r.cells) < head.width(), isPhrase: // no row of the table looks like this
		case filled >= head.filled():
			full = append(full, r)
		case filled > 1:
			partial = append(partial, r)
		}
		if omitted.titles.count == 0 {
			omitted.title = strings.Trim(trim(line), s.delimiter)
		}
		omitted.titles.add(number)
	}

	doubtful := slices.Concat(full, partial)
	if len(doubtful) == 0 || (isApart && len(full) <= 1) {
		return nil
	}
	err := fmt.Errorf("line %d is above the header in line %d, and may be a title or a task: %s", doubtful[0].line, head.line, excerpt(doubtful[0].text))
	return hint.Errorf(err, `to skip it, start the line with "# "; if it is a task, move the header to the top`)
}

// mayBeTaskBelow reports whether the supposed header may be the first task, because a comment in the line above it has one
// word for each column, and the command does not decide between them.
func (head *header) mayBeTaskBelow(comment string, number int) bool {
	if head.score > 0 || number != head.line-1 {
		return false
	}

	_, text, _ := strings.Cut(comment, "#")
	names := head.below.split(text, number)
	isPhrase := func(c cell) bool { return strings.Contains(trim(c.value), " ") }
	return names.filled() == head.width() && !slices.ContainsFunc(names.cells, isPhrase)
}

// sectionName matches the line that starts a section in the sample sheet of a sequencer.
var sectionName = lazyregexp.New(`^\[\pL[\w ]*\]$`)

func (r *row) isSection() bool {
	name := r.cells[0].value
	return strings.HasPrefix(name, "[") && r.width() == 1 && sectionName.MatchString(name)
}

func sectionError(r *row) error {
	err := fmt.Errorf("line %d starts the section %s, but a sheet must be one table", r.line, excerpt(r.cells[0].value))
	return hint.Errorf(err, `copy the section with the samples to a file of its own, without its [NAME] line, or start all other lines with "# "`)
}

// checkDelimiter returns an error if the wanted names are in the header, but something else than a known delimiter
// separates them.
func (h *headerSearch) checkDelimiter(head *header) error {
	if head.score > 0 || head.filled() > 1 {
		return nil
	}

	for _, delimiter := range []string{"|", ":", " "} {
		r := (&scanner{delimiter: delimiter}).split(head.text, head.line)
		if r.filled() < 2 || h.wanted.score(&r) == 0 {
			continue
		}
		err := fmt.Errorf("the names in line %d are separated by %q, but the delimiter must be a comma, a semicolon or a tab", head.line, delimiter)
		if delimiter == " " { // a cell may contain spaces, and an empty one would not show
			return hint.Errorf(err, "put a comma between the cells of each line")
		}
		return hint.Errorf(err, "use one of those, or add the first line %q", "sep="+delimiter)
	}
	return nil
}

func noRowsError() error {
	return hint.Errorf(errors.New("the file has no rows"), "write the names of the columns in the first line, and one line for each task below it")
}
