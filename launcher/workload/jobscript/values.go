package jobscript

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Units of memory, in bytes.
const (
	kb = 1 << 10
	mb = 1 << 20
)

// Parsers and formatters for option values that are counts.
var (
	count    = form[int]{parseCount, strconv.Itoa, "a number up to " + strconv.Itoa(wire.MaxCores)}
	positive = form[int]{func(s string) (int, bool) { n, ok := parseCount(s); return n, ok && n > 0 }, strconv.Itoa, "a number from 1 to " + strconv.Itoa(wire.MaxCores)}
)

func parseCount(s string) (int, bool) {
	n, err := strconv.Atoi(s)
	return n, err == nil && n >= 0 && n <= wire.MaxCores
}

// lowerBound returns the lower bound of a range such as 2-8. The lower bound of -8 is 1.
func lowerBound(value, dash string) string {
	if strings.HasPrefix(value, dash) {
		return "1"
	}
	low, _, _ := strings.Cut(value, dash)
	return low
}

// size returns the parser and formatter for a memory size. A number without a suffix is multiplied by
// unit.
func size(unit int64) form[int64] {
	return form[int64]{func(s string) (int64, bool) { return parseSize(s, unit, 1024) }, bytesize.FormatBinary, "a size such as 500M or 4G"}
}

// parseSize parses sizes such as 500, 4G, 1.5gb and 8mw, and returns bytes. A number without a suffix is
// multiplied by unit. Kilo is the factor for "k": 1000 or 1024.
func parseSize(s string, unit int64, kilo float64) (int64, bool) {
	suffix := strings.TrimLeft(s, "0123456789.")
	n, err := strconv.ParseFloat(s[:len(s)-len(suffix)], 64)
	suffix = strings.ToLower(suffix)
	if suffix == "" {
		n *= float64(unit)
	} else if i := strings.IndexByte("kmgtp", suffix[0]); i >= 0 {
		n = n * math.Pow(kilo, float64(i+1))
		suffix = suffix[1:]
	}
	if suffix == "w" { // the PBS unit "word" is 8 bytes
		n *= 8
	}
	return int64(n), err == nil && n <= float64(wire.MaxBytes) && slices.Contains([]string{"", "b", "ib", "w"}, suffix)
}

const day = 24 * time.Hour

// parseClock parses numbers separated by colons. The units apply to the numbers from right to left. It
// returns 0, which means no limit, for "UNLIMITED" and for a time longer than any run can last.
func parseClock(s string, units ...time.Duration) (time.Duration, bool) {
	if slices.Contains([]string{"UNLIMITED", "INFINITE", "INFINITY", "-1"}, strings.ToUpper(s)) {
		return 0, true
	}

	parts := strings.Split(s, ":")
	if s == "" || len(parts) > len(units) {
		return 0, false
	}

	total := 0.0
	for i, part := range parts {
		n, err := strconv.ParseUint("0"+part, 10, 63)
		if err != nil {
			return 0, false
		}
		total += float64(n) * float64(units[len(parts)-1-i])
	}

	if total > float64(wire.MaxTime-day) {
		return 0, true
	}
	return time.Duration(total).Round(time.Second), true
}

// seconds parses and formats a time limit of PBS or Grid Engine, in which a plain number means seconds.
var seconds = form[time.Duration]{
	func(s string) (time.Duration, bool) { return parseClock(s, time.Second, time.Minute, time.Hour, day) },
	timeText, "a time such as 02:30:00"}

// timeText formats a duration, such as "1 h 30 min".
func timeText(d time.Duration) string {
	if d == 0 {
		return "no limit"
	}
	var parts []string
	for i, unit := range []time.Duration{time.Hour, time.Minute, time.Second} {
		if d >= unit {
			parts = append(parts, strconv.Itoa(int(d/unit)), []string{"h", "min", "s"}[i])
			d %= unit
		}
	}
	return strings.Join(parts, " ")
}

var arrayPattern = lazyregexp.New(`^\d+(-\d+(:\d+)?)?(,\d+(-\d+(:\d+)?)?)*(%\d+)?$`)

// array parses and formats the task numbers of a job array. The suffix %0 means no limit on concurrent
// tasks.
var array = form[string]{
	func(s string) (string, bool) {
		s = strings.TrimSuffix(strings.NewReplacer("[", "", "]", "", " ", "").Replace(s), "%0")
		return s, arrayPattern.MatchString(s)
	},
	func(s string) string { return s }, "numbers such as 1-100, 0-99:3 or 1-100%10"}

// signals maps Linux signal numbers to the names of the signals that can warn a job of its end.
var signals = map[string]string{"1": "HUP", "2": "INT", "3": "QUIT", "6": "ABRT", "9": "KILL", "10": "USR1", "12": "USR2", "14": "ALRM",
	"15": "TERM", "18": "CONT", "20": "TSTP", "23": "URG", "24": "XCPU"}

// signal parses and formats a signal, given by name or number.
var signal = form[string]{
	func(s string) (string, bool) {
		for number, name := range signals {
			if s == number || strings.TrimPrefix(strings.ToUpper(s), "SIG") == name {
				return name, true
			}
		}
		return "", false
	},
	func(s string) string { return "SIG" + s }, "a signal such as USR1 or TERM"}

// isYes reports whether a value means yes.
func isYes(value string) bool {
	return slices.Contains([]string{"y", "yes", "true", "1"}, strings.ToLower(value))
}
