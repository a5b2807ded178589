package tasks

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

// Limits of a list or sheet.
const (
	MaxFileSize  = 256 << 20    // bytes
	MaxFileLines = 2 * maxTasks // includes empty lines and comments
)

// ReadFile returns the bytes of a list or sheet. It stops as soon as the file exceeds a limit. The bytes are not decoded,
// because a run records them and compares them with the project's files.
func ReadFile(file io.Reader) ([]byte, error) {
	var chunks [][]byte // a single buffer would need twice the memory while it grows
	var size, feeds, returns int
	for {
		chunk := bytes.NewBuffer(make([]byte, 0, min(size, 1<<20)+2*bytes.MinRead))
		n, err := chunk.ReadFrom(io.LimitReader(file, int64(chunk.Cap()-bytes.MinRead)))
		chunks = append(chunks, chunk.Bytes())
		size += int(n)
		feeds += bytes.Count(chunk.Bytes(), []byte("\n"))
		returns += bytes.Count(chunk.Bytes(), []byte("\r"))

		lines := feeds
		if feeds == 0 {
			lines = returns
		}
		switch {
		case err != nil:
			return nil, err
		case size > MaxFileSize:
			return nil, &textfile.SizeError{Limit: MaxFileSize}
		case lines > MaxFileLines:
			return nil, tooManyTasks(fmt.Sprintf("the file has more than %d lines", MaxFileLines))
		case n == 0:
			return bytes.Join(chunks, nil), nil
		}
	}
}

// tooManyTasks returns the error for a file that is too long for one sweep.
func tooManyTasks(problem string) error {
	return hint.Errorf(fmt.Errorf("%s, but a sweep has at most %d tasks", problem, maxTasks), "split the file, or let each task process many values")
}

// decode returns the text of a list or sheet. The text may still be invalid UTF-8.
func decode(data []byte) (string, error) {
	text := textfile.Decode(data)
	if i := bytes.IndexByte(text, 0); i >= 0 {
		return "", fmt.Errorf("the file is not text, or is UTF-16 without a byte order mark: line %d has a NUL byte", lineAt(string(text), i))
	}

	// The UTF-16 decoder turns invalid input into U+FFFD, and returns no error.
	const replacement = string(utf8.RuneError)
	if bytes.Contains(text, []byte(replacement)) && !bytes.Contains(data, []byte(replacement)) {
		return "", errors.New("the file is damaged UTF-16")
	}
	return string(text), nil
}

// returnBeforeDelimiter matches carriage returns, and captures the delimiter that follows them.
var returnBeforeDelimiter = lazyregexp.New(`\r+([,;\t])`)

// withoutInnerReturns repairs a Windows file to whose lines a Unix tool, such as paste or awk, has added a column. The
// carriage returns are then inside the lines, and would split each into two tasks.
func withoutInnerReturns(text string) (string, error) {
	if !hasInnerReturns(text) {
		return text, nil
	}

	text = returnBeforeDelimiter.ReplaceAllString(text, "$1")
	if hasInnerReturns(quotedText.ReplaceAllString(text, "")) {
		err := errors.New("most lines contain a carriage return, which may be a line end or a part of a value")
		return "", hint.Errorf(err, `if a program has added text to the lines of a Windows file, remove the carriage returns with tr -d '\r'; otherwise save the file with one kind of line ending`)
	}
	return text, nil
}

// hasInnerReturns reports whether a text has several lines between its line feeds, and most contain a carriage return.
func hasInnerReturns(text string) bool {
	var all, odd int
	for line := range strings.Lines(text) {
		line = strings.Trim(line, "\r\n")
		if line != "" {
			all++
		}
		if strings.Contains(line, "\r") {
			odd++
		}
	}
	return odd > 1 && odd > all/2
}

// notUTF8 returns the error for a line in another encoding. The file does not say which of Windows' code pages it uses.
func notUTF8(line int) error { return fmt.Errorf("line %d is not UTF-8", line) }

// cutLine returns the first line of a text, and the text after its end. A line ends with any number of carriage returns
// and a line feed, or with one carriage return.
func cutLine(text string) (line, rest string) {
	end := 0
	for end < len(text) && text[end] != '\n' && text[end] != '\r' {
		end++
	}
	if end == len(text) {
		return text, ""
	}

	const maxReturns = 8 // a longer search would be quadratic in a file of carriage returns
	for i := end; i < min(len(text), end+maxReturns) && (text[i] == '\r' || text[i] == '\n'); i++ {
		if text[i] == '\n' {
			return text[:end], text[i+1:]
		}
	}
	return text[:end], text[end+1:]
}

// lineAt returns the number of the line that has the byte at an offset, which must not be part of a line end.
func lineAt(text string, offset int) (number int) {
	for rest := text; len(text)-len(rest) <= offset; number++ {
		_, rest = cutLine(rest)
	}
	return number
}

// trim removes the spaces around a value, including those without a width.
func trim(text string) string {
	isVisible := func(c byte) bool { return c > ' ' && c < utf8.RuneSelf }
	if text == "" || (isVisible(text[0]) && isVisible(text[len(text)-1])) {
		return text
	}
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\u200b' || r == '\ufeff' })
}

// isComment reports whether the first line of a text is a # alone, or starts with a # and a space.
func isComment(text string) bool {
	rest, ok := strings.CutPrefix(strings.TrimLeft(text, " "), "#")
	return ok && (rest == "" || strings.ContainsRune(" \r\n", rune(rest[0])))
}
