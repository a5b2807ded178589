package tasks

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/bom"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A sheet is the CSV or TSV file of --table. It is not to be confused with a [Table], which holds the outcomes.
type sheet struct {
	text       []byte // UTF-8 that ends with a newline
	firstLine  int    // the number of lines in the file before text
	delimiters []rune // the possible delimiters, the most likely first
}

// readSheet returns a parameter for each column of a CSV or TSV file.
func readSheet(name string, files Files) ([]Param, error) {
	data, err := files.Read(name)
	if err != nil {
		return nil, fmt.Errorf("--table: %w", err)
	}
	params, err := parseSheet(name, data)
	if err != nil {
		return nil, fmt.Errorf("--table %s: %w", name, err)
	}
	return params, nil
}

func parseSheet(name string, data []byte) ([]Param, error) {
	s, err := newSheet(name, data)
	if err != nil {
		return nil, err
	}

	var firstErr error
	for _, delimiter := range s.delimiters {
		params, err := s.columns(delimiter, false)
		if errors.Is(err, csv.ErrBareQuote) { // many programs do not quote a cell such as 5" disk
			params, err = s.columns(delimiter, true)
		}
		if err == nil {
			unescapeOwnTable(params)
			return nameColumns(params)
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}

// delimiterLine matches the first line with which a file tells Excel its delimiter.
var delimiterLine = lazyregexp.New(`^"?sep=([^"\r\n])"?[,;\t]*\r?\n`)

// header matches the first row, and quotedText the quoted cells in it.
var (
	header     = lazyregexp.New(`("[^"]*"|[^\r\n])+`)
	quotedText = lazyregexp.New(`"[^"]*"`)
)

// newSheet decodes a file, and finds its delimiter.
func newSheet(name string, data []byte) (*sheet, error) {
	const advice = `save it as "CSV UTF-8"`
	data = bom.UTF8(data)
	if bytes.IndexByte(data, 0) >= 0 {
		return nil, hint.Errorf(errors.New("the file is not text"), advice)
	}
	if bytes.IndexByte(data, '\n') < 0 { // Excel's "Macintosh CSV"
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}

	number := 0
	for line := range bytes.Lines(data) {
		number++
		if !utf8.Valid(line) { // the file does not say which of Windows' code pages it uses
			return nil, hint.Errorf(fmt.Errorf("line %d is not UTF-8", number), advice)
		}
	}

	s := &sheet{text: append(slices.Clip(data), '\n')}
	text := string(s.text)
	if m := delimiterLine.FindStringSubmatch(text); m != nil {
		s.text = s.text[len(m[0]):]
		s.firstLine = 1
		s.delimiters = []rune(m[1])
		return s, nil
	}

	names := quotedText.ReplaceAllString(header.FindString(text), "")
	count := func(delimiter rune) int { return strings.Count(names, string(delimiter)) }
	switch {
	case count('\t') > 0, count(',')+count(';') == 0 && strings.EqualFold(path.Ext(name), ".tsv"):
		s.delimiters = []rune{'\t'}
	case count(';') == 0:
		s.delimiters = []rune{','}
	case count(',') == 0:
		s.delimiters = []rune{';'}
	case count(',') > count(';'):
		s.delimiters = []rune{',', ';'}
	default:
		s.delimiters = []rune{';', ','}
	}
	return s, nil
}

// columns parses the sheet. It skips empty rows. Bare allows quotes inside a cell that is not quoted.
func (s *sheet) columns(delimiter rune, bare bool) (params []Param, err error) {
	r := csv.NewReader(bytes.NewReader(s.text))
	r.Comma = delimiter
	r.LazyQuotes = bare
	r.FieldsPerRecord = -1
	r.ReuseRecord = true

	named := 0 // the number of columns up to the last one that has a name
	for {
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return params, nil
		}
		if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, s.quoteError(bad.StartLine, bad.Err)
		}
		if err != nil {
			return nil, err
		}

		line, _ := r.FieldPos(0)
		if bare && strings.Contains(strings.Join(cells, ""), "\n") { // a stray quote may have swallowed other rows
			return nil, s.quoteError(line, csv.ErrQuote)
		}
		filled := len(cells)
		for filled > 0 && strings.TrimSpace(cells[filled-1]) == "" {
			filled--
		}

		switch {
		case filled == 0: // an empty row
		case params == nil:
			named = filled
			for i, name := range cells {
				params = append(params, Param{Name: strings.TrimSpace(name), Joined: i > 0, Column: true})
			}
		case len(cells) < named || filled > named:
			n := max(filled, min(len(cells), named))
			err := fmt.Errorf("line %d has %d %s, but the header has %d", s.firstLine+line, n, format.Plural(n, "cell"), named)
			return nil, hint.Errorf(err, "give each row one cell for each name, and put a cell in double quotes if it contains %q", delimiter)
		case len(params[0].Values) == maxTasks:
			return nil, fmt.Errorf("the file has more than %d rows", maxTasks)
		default:
			params = params[:named]
			for i := range params {
				params[i].Values = append(params[i].Values, cells[i])
			}
		}
	}
}

func (s *sheet) quoteError(line int, err error) error {
	return hint.Errorf(fmt.Errorf("line %d: %w", s.firstLine+line, err), `put the whole cell in double quotes, and write "" for a quote inside it`)
}

// nameColumns checks the names of the columns. A column without a name, such as the index that pandas and R write, is
// named after its position.
func nameColumns(params []Param) ([]Param, error) {
	if len(params) == 0 || len(params[0].Values) == 0 {
		return nil, hint.Errorf(errors.New("the file has no rows"), "write the names of the columns in the first line, and one line for each task below it")
	}

	position := make(map[string]int)
	for i := range params {
		name := cmp.Or(params[i].Name, "column"+strconv.Itoa(i+1))
		if first, ok := position[name]; ok {
			err := fmt.Errorf("columns %d and %d both have the name %q", first+1, i+1, name)
			return nil, hint.Errorf(err, "give each column its own name in the first line")
		}
		params[i].Name = name
		position[name] = i
	}
	return params, nil
}
