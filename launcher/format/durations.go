package format

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// ParseDuration parses a duration that is not negative. It accepts two forms:
//   - numbers with the units d (24 hours), h, m, s and ms, largest first, such as "90m", "1h30m" or
//     "2d12h"
//   - the formats of sbatch, such as "HOURS:MINUTES:SECONDS" and "DAYS-HOURS"
//
// It rejects "1:30", which sbatch reads as minutes and seconds, but people read as hours and minutes.
func ParseDuration(s string) (time.Duration, error) {
	t := strings.TrimSpace(s)
	errInvalid := hint.Errorf(fmt.Errorf("invalid duration %q", s), `write a number and a unit, such as "90m", "1h30m" or "2d"`)

	if d, ok := parseHMS(t); ok {
		return d, nil
	}
	if strings.Count(t, ":") == 1 && !strings.Contains(t, "-") {
		h, m, _ := strings.Cut(t, ":")
		if _, ok := parseHMS(t + ":00"); !ok {
			return 0, errInvalid
		}
		return 0, hint.Errorf(fmt.Errorf("duration %q can mean hours or minutes", s), `write "%sh%sm" or "%sm%ss"`, h, m, h, m)
	}

	if t == "" || strings.ContainsAny(t, "+-") {
		return 0, errInvalid
	}
	if _, err := strconv.ParseFloat(t, 64); err == nil {
		return 0, hint.Errorf(fmt.Errorf("duration %q has no unit", s), `write "%sm" for minutes, "%sh" for hours or "%sd" for days`, t, t, t)
	}

	var days float64
	if head, tail, ok := strings.Cut(t, "d"); ok {
		var err error
		if days, err = strconv.ParseFloat(head, 64); err != nil || !(days <= 36500) { // the negation also rejects NaN
			return 0, errInvalid
		}
		t = tail
	}
	var rest time.Duration
	if t != "" {
		var err error
		if rest, err = time.ParseDuration(t); err != nil {
			return 0, errInvalid
		}
	}

	total := days*float64(24*time.Hour) + float64(rest)
	if total > float64(36500*24*time.Hour) {
		return 0, fmt.Errorf("duration %q is longer than the maximum of 100 years", s)
	}
	return time.Duration(days*float64(24*time.Hour)) + rest, nil
}

// parseHMS parses a duration in a job script's format: D-H, D-H:M, D-H:M:S or H:M:S.
func parseHMS(s string) (time.Duration, bool) {
	days, clock, dashed := strings.Cut(s, "-")
	if !dashed {
		days = "0"
		clock = s
	}
	parts := strings.Split(clock, ":")
	if len(parts) > 3 || (len(parts) < 3 && !dashed) {
		return 0, false
	}
	units := [...]time.Duration{time.Hour, time.Minute, time.Second}
	total, ok := digits(days, 24*time.Hour)
	for i, p := range parts {
		d, isNumber := digits(p, units[i])
		total = total + d
		ok = ok && isNumber
	}
	return total, ok
}

// digits parses s as a number of units. It reports false if s is not a number or the result exceeds ten
// years.
func digits(s string, unit time.Duration) (time.Duration, bool) {
	n, err := strconv.ParseUint(s, 10, 32)
	return time.Duration(n) * unit, err == nil && n <= uint64(87600*time.Hour/unit)
}

// FormatDuration formats d in the syntax of [ParseDuration], rounded to seconds: "45s", "1h30m", "2d12h".
func FormatDuration(d time.Duration) string {
	d = d.Round(time.Second)
	if d <= 0 {
		return "0s"
	}
	var b strings.Builder
	for _, u := range []struct {
		unit time.Duration
		name string
	}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}} {
		if n := d / u.unit; n > 0 {
			fmt.Fprintf(&b, "%d%s", n, u.name)
			d -= n * u.unit
		}
	}
	return b.String()
}

// Deadline returns a time with its day of the week, as in "Mon 09:15".
func Deadline(t time.Time) string { return t.Format("Mon 15:04") }
