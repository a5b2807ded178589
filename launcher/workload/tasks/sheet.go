package tasks

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A sheet reads the rows below the header in the CSV or TSV file of --table. It is not to be confused with a [Table],
// which holds the outcomes.
type sheet struct {
	scanner
	layout
	asData  bool // see [Reading]
	earlier earlierRows
	places  []int // the position of each column of earlier; nil if the sheet lacks one

	hasOddEnds bool // the values of earlier may include carriage returns of the file's line ends

	params  []Param
	omitted omissions
	doubt   error // describes the first ambiguous row; nil if there is none
}

// readSheet returns a parameter for each column of a CSV or TSV file.
func readSheet(name string, files Files) ([]Param, error) {
	data, err := files.Read(name)
	if err != nil {
		return nil, fmt.Errorf("--table: %w", err)
	}
	s, err := files.parseSheet(name, data)
	if err != nil {
		return nil, fmt.Errorf("--table %s: %w", name, err)
	}

	if name == "-" {
		name = "standard input"
	}
	files.report(name, &s.omitted)
	return s.params, nil
}

func (r *Reading) parseSheet(name string, data []byte) (*sheet, error) {
	saved, err := decode(data)
	if err == nil {
		err = checkUTF8(saved)
	}
	if err != nil {
		return nil, hint.Errorf(err, `save it as "CSV UTF-8"`)
	}
	text, err := withoutInnerReturns(saved)
	if err != nil {
		return nil, err
	}

	wanted := namesIn(r.Command)
	earlier := r.earlierRows(func(p Param) bool { return p.Column })
	for _, p := range earlier.params {
		wanted[p.Name] = cmp.Or(wanted[p.Name], p.Name)
	}
	search := newHeaderSearch(name, text, wanted)
	hasOddEnds := text != saved || strings.Contains(text, "\r\r\n")

	var firstErr error
	for _, head := range search.find() {
		s, err := r.newSheet(search, &head, earlier)
		if err == nil {
			s.hasOddEnds = hasOddEnds
			err = s.readRows()
		}
		if err == nil {
			return s, s.finish(wanted)
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, cmp.Or(firstErr, noRowsError())
}

func checkUTF8(text string) error {
	if utf8.ValidString(text) {
		return nil
	}
	for number := 1; ; number++ {
		var line string
		line, text = cutLine(text)
		if !utf8.ValidString(line) {
			return notUTF8(number)
		}
	}
}

func (r *Reading) newSheet(search *headerSearch, head *header, earlier earlierRows) (*sheet, error) {
	if err := search.checkDelimiter(head); err != nil {
		return nil, err
	}
	if head.score == 0 && head.isSection() {
		return nil, sectionError(&head.row)
	}
	l, err := newLayout(head, namesIn(r.Command))
	if err != nil {
		return nil, err
	}

	s := &sheet{scanner: head.below, layout: l, asData: r.AsData || l.isOwnTable, earlier: earlier}
	s.omitted.hasRowNames = len(l.names) > head.width()
	if head.isComment {
		s.omitted.headerComment = head.line
	}
	for _, p := range earlier.params {
		position, ok := l.positions[p.Name]
		if !ok {
			s.places = nil
			break
		}
		s.places = append(s.places, position)
	}

	rows := min(strings.Count(s.text, "\n")+1, len(s.text)/len(l.names)+1, maxTasks)
	s.params = make([]Param, len(l.names))
	for i, name := range l.names {
		s.params[i] = Param{Name: name, Values: make([]string, 0, rows), Joined: true, Column: true}
	}
	return s, search.skipTitle(head, &s.omitted)
}

// readRows reads the rest of the sheet. It returns an error if a row does not fit the header.
func (s *sheet) readRows() error {
	var r row
	var total error // about the latest row, because only the last one can have the totals
	for s.text != "" {
		if isComment(s.text) {
			s.readComment()
			continue
		}

		r = s.nextRow(r.cells)
		if r.width() == 0 {
			continue
		}
		if len(s.params[0].Values) == maxTasks {
			return tooManyTasks(fmt.Sprintf("line %d is row %d", r.line, maxTasks+1))
		}
		if !s.fits(&r) {
			return s.misfitError(&r)
		}

		doubt := s.doubtAbout(&r)
		total = s.totalError(&r)
		isRepeat := s.repeatsHeader(&r)
		hasSpaces := slices.ContainsFunc(r.cells[:len(s.names)], func(c cell) bool { return c.raw != c.value })
		isDoubtful := doubt != nil || total != nil
		isCleaned := isRepeat || hasSpaces || s.hasOddEnds
		isOdd := isDoubtful || isCleaned
		switch {
		case isOdd && s.addEarlier(&r, isRepeat):
			total = nil
		case isRepeat:
			s.omitted.headers.add(r.line)
		default:
			s.doubt = cmp.Or(s.doubt, doubt)
			if hasSpaces {
				s.omitted.spaces.add(r.line)
			}
			hasBreak := func(at int) bool { return strings.Contains(r.cells[at].value, "\n") }
			if r.last != "" && slices.ContainsFunc(s.used, hasBreak) {
				s.omitted.breaks.add(r.line)
			}
			s.add(&r)
		}
	}

	s.doubt = cmp.Or(s.doubt, total)
	return nil
}

// readComment skips a comment, unless the earlier sweep has it as a task.
func (s *sheet) readComment() {
	number := s.line
	line := s.skipLine()
	if s.places != nil {
		if r := s.split(line, number); s.addEarlier(&r, true) {
			return
		}
	}
	s.omitted.comments.add(number)
}

// nextRow is like [scanner.row], but does not take the ditto marks of two rows for the quotes around one cell.
func (s *sheet) nextRow(cells []cell) row {
	start := s.scanner
	r := s.row(cells)
	if r.last == "" || s.isOwnTable {
		return r
	}

	first := s.split(r.text, r.line)
	last := s.split(r.last, s.line-1)
	areRows := s.fits(&first) && s.fits(&last)
	haveDittos := slices.ContainsFunc(first.cells, cell.isDitto) && slices.ContainsFunc(last.cells, cell.isDitto)
	if areRows && haveDittos {
		s.scanner = start
		s.skipLine()
		return first
	}

	areDittoRows := s.isDittoRow(r.text) && s.isDittoRow(r.last)
	mayBeRows := areDittoRows || (areRows && !s.isProse(&r))
	isDoubtful := mayBeRows && len(s.names) > 1 && !s.isEarlier(&r)
	if isDoubtful && s.doubt == nil {
		err := fmt.Errorf("the quotes in lines %d and %d make one cell of text that looks like several rows", first.line, last.line)
		s.doubt = hint.Errorf(err, "if they are rows, remove the quotes"+asDataHint)
	}
	return r
}

func (s *sheet) add(r *row) {
	for i := range s.params {
		s.params[i].Values = append(s.params[i].Values, r.cells[i].value)
	}
}

// findEarlier returns the position of a row, with any spaces around its cells, among those of the earlier sweep.
func (s *sheet) findEarlier(r *row) (position int, ok bool) {
	if s.places == nil || !s.fits(r) {
		return 0, false
	}
	values := make([]string, len(s.places))
	for i, at := range s.places {
		values[i] = r.cells[at].raw
	}
	return s.earlier.find(values...)
}

func (s *sheet) isEarlier(r *row) bool {
	_, ok := s.findEarlier(r)
	return ok
}

// addEarlier adds a row with the values that it has in the earlier sweep, and reports whether that sweep has the row.
// WouldSkip means that the row is otherwise no task.
func (s *sheet) addEarlier(r *row, wouldSkip bool) bool {
	position, ok := s.findEarlier(r)
	if !ok {
		return false
	}

	differs := wouldSkip
	for i, at := range s.places {
		stored := s.earlier.params[i].Values[position]
		differs = differs || stored != r.cells[at].value
		r.cells[at].value = stored
	}
	if differs {
		s.omitted.kept.add(r.line)
	}
	s.add(r)
	return true
}

// finish checks the sheet as a whole, and removes the empty margins that have no wanted name.
func (s *sheet) finish(wanted nameSet) error {
	if len(s.params[0].Values) == 0 {
		return noRowsError()
	}
	if err := cmp.Or(s.doubt, s.unitsError()); err != nil && !s.asData {
		return err
	}

	kept := s.params[:0]
	for i, p := range s.params {
		isMargin := !s.isNamed[i] && !wanted.has(p.Name) && !slices.ContainsFunc(p.Values, func(v string) bool { return v != "" })
		if !isMargin {
			kept = append(kept, p)
		}
	}
	s.omitted.columns = len(s.params) - len(kept)
	s.params = kept
	s.params[0].Joined = false
	unescapeOwnTable(s.params)
	return nil
}

// A layout describes the columns of a sheet.
type layout struct {
	header    *header
	names     []string
	isNamed   []bool         // false if the name is made from the column's position
	positions map[string]int // by name
	first     int            // the position of the first column that has a name
	used      []int          // the positions of the columns that the command uses

	isOwnTable bool // the sheet is a tasks.csv
}

// newLayout checks the names of the columns. A column without a name, such as the index that pandas and R write, is named
// after its position.
func newLayout(head *header, placeholders nameSet) (layout, error) {
	cells := head.cells[:head.width()]
	if hasRowNames(head) {
		cells = slices.Concat([]cell{{}}, cells)
	}

	l := layout{header: head, names: make([]string, len(cells)), isNamed: make([]bool, len(cells)), positions: make(map[string]int, len(cells))}
	for i, c := range cells {
		name := trim(c.value)
		l.isNamed[i] = name != ""
		if name == "" {
			name = "column" + strconv.Itoa(i+1)
		}
		if first, ok := l.positions[name]; ok {
			err := fmt.Errorf("columns %d and %d both have the name %q", first+1, i+1, name)
			return l, hint.Errorf(err, "give each column its own name in line %d", head.line)
		}

		l.names[i] = name
		l.positions[name] = i
		if placeholders.has(name) {
			l.used = append(l.used, i)
		}
	}

	l.first = slices.Index(l.isNamed, true)
	l.isOwnTable = slices.Contains(l.names, runColumn)
	return l, nil
}

// hasRowNames reports whether a sheet comes from R's write.table, whose header has no cell for the row names. Only its
// quotes tell that from a header that lacks its last name.
func hasRowNames(head *header) bool {
	if !head.isQuoted() {
		return false
	}

	s := head.below
	for s.text != "" {
		if isComment(s.text) {
			s.skipLine()
			continue
		}
		r := s.row(nil)
		if r.width() == 0 {
			continue
		}

		if len(r.cells) != len(head.cells)+1 || r.cells[0].quotes != wellQuoted {
			return false
		}
		endsWithDelimiter := r.cells[len(head.cells)] == cell{}
		return !endsWithDelimiter
	}
	return false
}

// fits reports whether a row has a cell for each column, and no other cells but empty ones.
func (l *layout) fits(r *row) bool { return len(r.cells) >= len(l.names) && r.width() <= len(l.names) }

// misfitError returns the error for a row that does not fit, with its most likely cause.
func (s *sheet) misfitError(r *row) error {
	switch {
	case s.startsWithHash(r):
		return hint.Errorf(fmt.Errorf("line %d starts with #, but is no comment: %s", r.line, excerpt(r.text)), `start a comment with "# ", including the space`)
	case r.isSection():
		return sectionError(r)
	}

	want := len(s.names)
	got := max(r.width(), min(len(r.cells), want))
	err := fmt.Errorf("line %d has %d %s, but the header in line %d has %d", r.line, got, format.Plural(got, "cell"), s.header.line, want)
	isFirst := len(s.params[0].Values) == 0
	hasStray := slices.ContainsFunc(r.cells, func(c cell) bool { return c.quotes == strayQuote })
	quoteAdvice := fmt.Sprintf("put a cell in double quotes if it contains %q", s.delimiter)
	switch {
	case hasStray, r.last != "":
		return hint.Errorf(err, `check its quotes: put the whole cell in double quotes, and write "" for a quote inside it`)
	case got < want:
		return hint.Errorf(err, `add the missing cells, with a %q before each even if it is empty; to skip the line, start it with "# "`, s.delimiter)
	case isFirst && s.header.score == 0:
		return hint.Errorf(err, `if line %d is a title, start it with "# "; otherwise %s`, s.header.line, quoteAdvice)
	case isFirst && got == want+1:
		return hint.Errorf(err, "if the rows start with R's row names, add a %q at the start of the header; otherwise name the last column, or %s", s.delimiter, quoteAdvice)
	}
	return hint.Errorf(err, "give each row one cell for each name, and %s", quoteAdvice)
}
