package tasks

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// A span is a range of numbers: first, first+step, ... up to last. Numbers with decimals are
// kept as whole ones, so that 0.1-0.9:0.1 has 0.3 and not 0.30000000000000004.
type span struct {
	first, last, step int64
	decimals          int
	width             int // 001-100: numbers have so many digits at least
}

// spanText is a range, with a step or without.
var spanText = lazyregexp.New(`^(-?[0-9]+(?:\.[0-9]+)?)-(-?[0-9]+(?:\.[0-9]+)?)(?::(-?[0-9]+(?:\.[0-9]+)?))?$`)

// parseSpan reads FIRST-LAST or FIRST-LAST:STEP. It reports whether the text is a range at all.
func parseSpan(text string) (s span, is bool, err error) {
	m := spanText.FindStringSubmatch(text)
	if m == nil {
		return s, false, nil
	}
	numbers := m[1:]
	if numbers[2] == "" {
		numbers[2] = "1"
		if strings.Contains(numbers[0]+numbers[1], ".") {
			return s, true, fmt.Errorf("%s: the step is missing; write such as %s:0.1", text, text)
		}
	}
	for _, n := range numbers {
		if _, after, ok := strings.Cut(n, "."); ok {
			s.decimals = max(s.decimals, len(after))
		}
	}
	for i, to := range []*int64{&s.first, &s.last, &s.step} {
		whole, after, _ := strings.Cut(numbers[i], ".")
		n, err := strconv.ParseInt(whole+after+strings.Repeat("0", s.decimals-len(after)), 10, 64)
		if err != nil || n > math.MaxInt64/4 || n < -math.MaxInt64/4 {
			return s, true, fmt.Errorf("%s: the number %s is too large", text, numbers[i])
		}
		*to = n
	}
	if lead := strings.TrimPrefix(numbers[0], "-"); len(lead) > 1 && lead[0] == '0' && s.decimals == 0 {
		s.width = len(lead)
	}
	switch {
	case s.step <= 0:
		return s, true, fmt.Errorf("%s: the step has to be more than 0", text)
	case s.first > s.last:
		return s, true, fmt.Errorf("%s runs backwards; write %s-%s", text, m[2], m[1])
	}
	return s, true, nil
}

func (s span) count() uint64 { return uint64((s.last-s.first)/s.step) + 1 }

// text writes a number of the range.
func (s span) text(n int64) string {
	if s.decimals == 0 {
		return fmt.Sprintf("%0*d", s.widthOf(n), n)
	}
	sign := ""
	if n < 0 {
		sign, n = "-", -n
	}
	digits := fmt.Sprintf("%0*d", s.decimals+1, n)
	at := len(digits) - s.decimals
	return strings.TrimRight(strings.TrimRight(sign+digits[:at]+"."+digits[at:], "0"), ".")
}

func (s span) widthOf(n int64) int {
	if n < 0 && s.width > 0 {
		return s.width + 1
	}
	return s.width
}

// A list is values that are counted before they are written out: a range may stand for more
// than there is memory for.
type list []item

type item struct {
	text string // where it is no range
	span span
	is   bool // it is a range
}

func (l list) count() *big.Int {
	n := new(big.Int)
	for _, i := range l {
		if i.is {
			n.Add(n, new(big.Int).SetUint64(i.span.count()))
		} else {
			n.Add(n, big.NewInt(1))
		}
	}
	return n
}

func (l list) values() []string {
	values := make([]string, 0, len(l))
	for _, i := range l {
		if !i.is {
			values = append(values, i.text)
			continue
		}
		for n := i.span.first; n <= i.span.last; n += i.span.step {
			values = append(values, i.span.text(n))
		}
	}
	return values
}

// parseList reads values and ranges between commas.
func parseList(text string) (list, error) {
	var l list
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			return nil, errors.New("a value is missing beside a comma")
		}
		s, is, err := parseSpan(part)
		if err != nil {
			return nil, fmt.Errorf("%w; a text that only looks like a range comes from a file: @FILE, a value a line", err)
		}
		l = append(l, item{text: part, span: s, is: is})
	}
	return l, nil
}

// lines returns the values of a file: one a line, blank lines left out. Commas belong to the
// value, as does all else but the line's end.
func lines(name string, data []byte) (list, error) {
	data = bytes.TrimPrefix(data, []byte("\uFEFF"))
	if i := bytes.IndexByte(data, 0); i >= 0 {
		return nil, fmt.Errorf("%s is no list: it has a NUL byte at %d", name, i)
	}
	var l list
	for line := range bytes.Lines(data) {
		line = bytes.TrimRight(line, "\r\n")
		if len(bytes.TrimSpace(line)) > 0 {
			l = append(l, item{text: string(line)})
		}
	}
	if len(l) == 0 {
		return nil, fmt.Errorf("%s has no lines", name)
	}
	if !utf8.Valid(data) && bytes.HasPrefix(data, []byte("\xff\xfe")) {
		return nil, fmt.Errorf("%s is UTF-16; save it as UTF-8", name)
	}
	return l, nil
}
