package tasks

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A span is a range of numbers: first, first+step, ... up to last. Decimal numbers are stored as scaled
// integers, so that 0.1-0.9:0.1 contains 0.3 and not 0.30000000000000004.
type span struct {
	first, last, step int64
	decimals          int
	width             int // minimum number of digits, such as 3 for 001-100
}

// spanText matches a range with an optional step.
var spanText = lazyregexp.New(`^(-?[0-9]+(?:\.[0-9]+)?)-(-?[0-9]+(?:\.[0-9]+)?)(?::(-?[0-9]+(?:\.[0-9]+)?))?$`)

// parseSpan reads FIRST-LAST or FIRST-LAST:STEP. It reports whether the text is a range at all.
func parseSpan(text string) (s span, isRange bool, err error) {
	m := spanText.FindStringSubmatch(text)
	if m == nil {
		return s, false, nil
	}
	numbers := m[1:]
	if numbers[2] == "" {
		numbers[2] = "1"
		if strings.Contains(numbers[0]+numbers[1], ".") {
			return s, true, hint.Errorf(fmt.Errorf("%s: a range of decimal numbers needs a step", text), "add a step, as in %s:0.1", text)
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

	if s.decimals == 0 {
		s.width = paddedWidth(numbers[0])
	}

	switch {
	case s.step <= 0:
		return s, true, fmt.Errorf("%s: the step must be greater than 0", text)
	case s.first > s.last:
		return s, true, hint.Errorf(fmt.Errorf("%s: the range starts after its end", text), "use %s-%s", m[2], m[1])
	}
	return s, true, nil
}

// paddedWidth returns the number of digits of a whole number with leading zeros, and 0 for any other.
func paddedWidth(number string) int {
	digits := strings.TrimPrefix(number, "-")
	if len(digits) > 1 && digits[0] == '0' {
		return len(digits)
	}
	return 0
}

func (s span) count() uint64 { return uint64((s.last-s.first)/s.step) + 1 }

// text formats a number of the range. A range of decimal numbers has the forms 0.5 and 1.0, as Python prints them.
func (s span) text(n int64) string {
	if s.decimals == 0 {
		return fmt.Sprintf("%0*d", s.widthOf(n), n)
	}
	sign := ""
	if n < 0 {
		sign = "-"
		n = -n
	}
	digits := fmt.Sprintf("%0*d", s.decimals+1, n)
	at := len(digits) - s.decimals
	return sign + digits[:at] + "." + cmp.Or(strings.TrimRight(digits[at:], "0"), "0")
}

func (s span) widthOf(n int64) int {
	if n < 0 && s.width > 0 {
		return s.width + 1
	}
	return s.width
}

// A list holds values and unexpanded ranges. It is counted before it is expanded, because a range may have
// more values than fit in memory.
type list []item

type item struct {
	text    string // the item as the user wrote it
	span    span
	isRange bool     // the item is a range
	lines   []string // the values of a whole file, in place of text
}

func (l list) count() *big.Int {
	n := new(big.Int)
	for _, i := range l {
		if i.isRange {
			n.Add(n, new(big.Int).SetUint64(i.span.count()))
		} else {
			n.Add(n, big.NewInt(int64(max(1, len(i.lines)))))
		}
	}
	return n
}

func (l list) values() []string {
	values := make([]string, 0, len(l))
	for _, i := range l {
		if i.lines != nil {
			values = append(values, i.lines...)
			continue
		}
		if !i.isRange {
			values = append(values, i.text)
			continue
		}
		for n := i.span.first; n <= i.span.last; n += i.span.step {
			values = append(values, i.span.text(n))
		}
	}
	return values
}

// valuesLike is like [list.values], but a whole number in a range of decimal numbers is written 1 instead of 1.0 if only
// that form is among the known values.
func (l list) valuesLike(known []string) []string {
	values := l.values()
	if !slices.ContainsFunc(l, func(one item) bool { return one.span.decimals > 0 }) {
		return values
	}

	isKnown := make(map[string]bool, len(known))
	for _, value := range known {
		isKnown[value] = true
	}

	rest := values
	for _, one := range l {
		if !one.isRange {
			rest = rest[1:]
			continue
		}
		for i, value := range rest[:one.span.count()] {
			if short := strings.TrimSuffix(value, ".0"); isKnown[short] && !isKnown[value] {
				rest[i] = short
			}
		}
		rest = rest[one.span.count():]
	}
	return values
}

// quoteHint is the hint for a value that cannot be written directly in a list.
const quoteHint = `to pass text literally, quote each value, as in 'NAME="a","b"', or use NAME=@FILE with one value per line`

// parseList reads values and ranges between commas. Quotes around a whole value are removed, and such
// a value is never a range.
func parseList(text string) (list, error) {
	parts, err := splitList(text)
	if err != nil {
		return nil, err
	}

	var l list
	for _, part := range parts {
		part = strings.TrimSpace(part)
		if part == "" {
			return nil, errors.New("the list has an empty value next to a comma")
		}
		if quote := part[:1]; (quote == `"` || quote == "'") && closingQuote(part, 0) == len(part)-1 {
			l = append(l, item{text: strings.ReplaceAll(part[1:len(part)-1], `\`+quote, quote)})
			continue
		}

		s, isRange, err := parseSpan(part)
		if err != nil {
			return nil, hint.Errorf(err, quoteHint)
		}
		l = append(l, item{text: part, span: s, isRange: isRange})
	}
	return l, nil
}

// splitList splits a text at the commas that are neither in brackets or quotes nor escaped with a
// backslash. It removes the backslash of an escaped comma. A text with a comma must close all its
// brackets and quotes, because it is ambiguous otherwise.
func splitList(text string) ([]string, error) {
	if !strings.Contains(text, ",") {
		return []string{text}, nil
	}

	const openers, closers = "([{", ")]}"
	unmatched := func(c byte) error {
		return hint.Errorf(fmt.Errorf("%s has an unmatched %c", text, c), quoteHint)
	}
	startsValue := func(i int) bool { return i == 0 || strings.IndexByte(" ,=:"+openers, text[i-1]) >= 0 }

	var parts []string
	var part strings.Builder
	var open []byte
	for i := 0; i < len(text); i++ {
		from := i
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text):
			i++
			if text[i] == ',' && len(open) == 0 {
				from = i
			}
		case (c == '"' || c == '\'') && startsValue(i): // not an apostrophe as in it's
			i = closingQuote(text, i)
			if i < 0 {
				return nil, unmatched(c)
			}
		case strings.IndexByte(openers, c) >= 0:
			open = append(open, c)
		case strings.IndexByte(closers, c) >= 0:
			last := len(open) - 1
			if last < 0 || open[last] != openers[strings.IndexByte(closers, c)] {
				return nil, unmatched(c)
			}
			open = open[:last]
		case c == ',' && len(open) == 0:
			parts = append(parts, part.String())
			part.Reset()
			continue
		}
		part.WriteString(text[from : i+1])
	}

	if len(open) > 0 {
		return nil, unmatched(open[0])
	}
	return append(parts, part.String()), nil
}

// closingQuote returns the index of the quote that closes the one at index start, or -1.
func closingQuote(text string, start int) int {
	for i := start + 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case text[start]:
			return i
		}
	}
	return -1
}

// checkOverlap returns an error if two ranges share a value. The user probably meant them as literal text,
// as in 2019-2020,2020-2021.
func (l list) checkOverlap() error {
	if len(l) < 2 {
		return nil
	}

	seen := make(map[string]string)
	for _, one := range l {
		if !one.isRange {
			continue
		}
		for _, value := range (list{one}).values() {
			value = strings.TrimSuffix(value, ".0")
			if other, ok := seen[value]; ok {
				return hint.Errorf(fmt.Errorf("the ranges %s and %s both contain %s", other, one.text, value), quoteHint)
			}
			seen[value] = one.text
		}
	}
	return nil
}
