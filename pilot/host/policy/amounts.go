package policy

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Valid ranges of the limits in a policy.
const (
	MinCPU  = 10          // thousandths of a core; a hub needs this much itself
	MaxCPU  = 1024 * 1000 // more cores than any host has
	MinRate = 64 << 10    // bytes per second; less would barely carry the control messages
	MaxRate = 1e12
	minTime = time.Minute
	maxTime = 10 * 365 * 24 * time.Hour
)

// ParseCPU parses a percentage of one core, such as "10%" or "250%" (two and a half cores), and returns
// thousandths of a core.
func ParseCPU(s string) (int, error) {
	number, ok := strings.CutSuffix(strings.TrimSpace(s), "%")
	if !ok {
		return 0, fmt.Errorf(`CPU limit %q must be a percentage of one core, such as "10%%" or "200%%"`, shorten(s))
	}
	n, err := parseNumber(number)
	switch {
	case err != nil:
		return 0, fmt.Errorf(`CPU limit %q must be a number followed by %%, such as "10%%"`, shorten(s))
	case n*10 < MinCPU:
		return 0, fmt.Errorf("CPU limit %q is less than the minimum of 1%%, which a hub needs for itself", shorten(s))
	case n*10 > MaxCPU:
		return 0, fmt.Errorf("CPU limit %q is more than the maximum of %d cores", shorten(s), MaxCPU/1000)
	}
	return int(n*10 + 0.5), nil
}

// FormatCPU formats thousandths of a core in the syntax of [ParseCPU].
func FormatCPU(n int) string { return strconv.FormatFloat(float64(n)/10, 'f', -1, 64) + "%" }

// rates are the units of bandwidths.
var rates = [...]struct {
	name  string
	bytes float64
}{
	{"kB/s", 1e3}, {"KB/s", 1e3}, {"MB/s", 1e6}, {"GB/s", 1e9},
	{"KiB/s", 1 << 10}, {"MiB/s", 1 << 20}, {"GiB/s", 1 << 30}, {"B/s", 1},
}

// ParseRate parses a bandwidth such as "10MB/s" and returns bytes per second.
func ParseRate(s string) (int64, error) {
	t := strings.TrimSpace(s)
	cut := strings.LastIndexAny(t, "0123456789.") + 1
	n, err := parseNumber(t[:cut])
	unit := strings.TrimSpace(t[cut:])
	if err != nil {
		return 0, fmt.Errorf(`bandwidth %q must be a number and a unit, such as "10MB/s"`, shorten(s))
	}

	for _, u := range rates {
		switch v := n * u.bytes; {
		case u.name != unit:
			continue
		case v < MinRate:
			return 0, fmt.Errorf("bandwidth %q is less than the minimum of 64 KiB/s, which control messages need", shorten(s))
		case v > MaxRate:
			return 0, fmt.Errorf("bandwidth %q is more than the maximum of 1000 GB/s", shorten(s))
		default:
			return int64(v + 0.5), nil
		}
	}

	if !strings.HasSuffix(unit, "/s") {
		return 0, fmt.Errorf(`bandwidth %q must be in bytes per second, such as "10MB/s"`, shorten(s))
	}
	return 0, fmt.Errorf("bandwidth %q has the unknown unit %q (valid units: kB/s, MB/s, GB/s, KiB/s, MiB/s, GiB/s)", shorten(s), shorten(unit))
}

// FormatRate formats n bytes per second for display.
func FormatRate(n int64) string {
	v := float64(n) / 1e3
	unit := "kB/s"
	for _, next := range []string{"MB/s", "GB/s"} {
		if v >= 1000 {
			v = v / 1e3
			unit = next
		}
	}
	return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64) + " " + unit
}

// parseTime parses a duration such as "90m", "12h" or "7d".
func parseTime(s string) (time.Duration, error) {
	t := strings.TrimSpace(s)
	errInvalid := fmt.Errorf(`duration %q must be a number and a unit, such as "90m", "12h" or "7d"`, shorten(s))
	var d time.Duration

	if head, tail, ok := strings.Cut(t, "d"); ok {
		n, err := parseNumber(head)
		if err != nil || n > 1e5 {
			return 0, errInvalid
		}
		d = time.Duration(n * 24 * float64(time.Hour))
		t = tail
	}

	if t != "" || d == 0 {
		rest, err := time.ParseDuration(t)
		if err != nil || strings.ContainsAny(t, "+-") {
			return 0, errInvalid
		}
		d += min(rest, 2*maxTime)
	}

	switch {
	case d < minTime:
		return 0, fmt.Errorf("duration %q is less than the minimum of one minute", shorten(s))
	case d > maxTime:
		return 0, fmt.Errorf("duration %q is more than the maximum of ten years", shorten(s))
	}
	return d, nil
}

// formatTime formats d, rounded to seconds, in the syntax of [parseTime].
func formatTime(d time.Duration) string {
	d = d.Round(time.Second)
	var b strings.Builder
	for _, u := range [...]struct {
		unit time.Duration
		name string
	}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}} {
		if n := d / u.unit; n > 0 {
			b.WriteString(strconv.FormatInt(int64(n), 10) + u.name)
			d -= n * u.unit
		}
	}
	return b.String()
}

// parseNumber parses an unsigned decimal number with an optional decimal point.
func parseNumber(s string) (float64, error) {
	s = strings.TrimSpace(s)
	if s == "" || strings.Trim(s, "0123456789.") != "" || len(s) > 20 {
		return 0, strconv.ErrSyntax
	}
	return strconv.ParseFloat(s, 64)
}
