// Package bytesize converts between numbers of bytes and sizes as people write them.
package bytesize

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// units maps the units that [Parse] accepts to their numbers of bytes.
var units = map[string]float64{
	"B":  1,
	"kB": 1e3, "KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "PB": 1e15,
	"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40, "PiB": 1 << 50,
	"K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40, "P": 1 << 50,
}

// Parse reads a size such as "512MiB", "4GB" or "1.5 GB". The units kB, MB, GB, TB and PB are
// powers of 1000, and KiB, MiB, GiB, TiB and PiB are powers of 1024. So is a single letter of
// either case, as in "4G", which Slurm, Java and Docker read alike. A number without a unit is
// an error, because other tools disagree on its meaning.
func Parse(s string) (int64, error) {
	t := strings.TrimSpace(s)
	cut := strings.LastIndexAny(t, "0123456789.") + 1
	number := t[:cut]
	unit := strings.TrimSpace(t[cut:])
	n, err := strconv.ParseFloat(number, 64)
	if err != nil || strings.ContainsAny(number, "+-eExX_") || math.IsInf(n, 0) {
		return 0, hint.Errorf(fmt.Errorf("%q is not a size", s), "write a number and a unit, such as 512MiB or 4GB")
	}
	if unit == "" {
		return 0, hint.Errorf(fmt.Errorf("%q has no unit", s), "write %sMB or %sGB, or use one of kB, TB, KiB, MiB, GiB, TiB", number, number)
	}
	if len(unit) == 1 && unit != "b" { // b may mean bits
		unit = strings.ToUpper(unit)
	}
	factor, ok := units[unit]
	if !ok {
		return 0, hint.Errorf(fmt.Errorf("%q has the unknown unit %q", s, unit), "use one of B, kB, MB, GB, TB, KiB, MiB, GiB, TiB")
	}
	if n*factor >= 1<<62 {
		return 0, fmt.Errorf("%q is too large", s)
	}
	return int64(math.Round(n * factor)), nil
}

// Format returns a size in powers of 1000 with at most three digits, such as "17 B", "1.0 MB" or
// "230 GB". Use it unless there is a reason for another notation.
func Format(n int64) string {
	value, unit := scale(n, 1000, 0, "B", "kB", "MB", "GB", "TB", "PB")
	if n >= 1000 && value < 9.95 {
		return fmt.Sprintf("%.1f %s", value, unit)
	}
	return fmt.Sprintf("%.0f %s", value, unit)
}

// FormatCoarse is like [Format], but rounds sizes below 1 MB up to whole kilobytes, such as "1 KB".
func FormatCoarse(n int64) string {
	if n < 999_500 {
		return fmt.Sprintf("%d KB", (n+999)/1000)
	}
	return Format(n)
}

// FormatPrecise returns a size in powers of 1000 with up to two decimals, such as "1 GB" or
// "1.02 GB". It is for sizes that are compared with a limit.
func FormatPrecise(n int64) string { return trimmed(n, 1000, 2, "bytes", "kB", "MB", "GB") }

// FormatExact returns the shortest text that [Parse] reads as exactly n, such as "4GB" or "512MiB".
func FormatExact(n int64) string {
	best := fmt.Sprintf("%dB", n)
	for _, unit := range []string{"TB", "GB", "MB", "kB", "TiB", "GiB", "MiB", "KiB"} {
		size := int64(units[unit])
		if text := fmt.Sprint(n/size) + unit; n%size == 0 && len(text) < len(best) {
			best = text
		}
	}
	return best
}

// FormatBinary returns a size as batch schedulers write it: in powers of 1024, but with the
// decimal names of the units. For example, 4000 MiB are "3.9 GB".
func FormatBinary(n int64) string { return trimmed(n, 1024, 1, "bytes", "KB", "MB", "GB", "TB") }

// trimmed formats a size with at most the given number of decimals, without trailing zeros.
func trimmed(n int64, base float64, decimals int, names ...string) string {
	value, unit := scale(n, base, decimals, names...)
	return strconv.FormatFloat(round(value, decimals), 'f', -1, 64) + " " + unit
}

// scale converts n to the first unit in which its rounded value is less than base, or else to the
// last unit. Each unit is base times the one before it.
func scale(n int64, base float64, decimals int, names ...string) (value float64, unit string) {
	value = float64(n)
	for len(names) > 1 && round(value, decimals) >= base {
		value /= base
		names = names[1:]
	}
	return value, names[0]
}

func round(value float64, decimals int) float64 {
	shift := math.Pow10(decimals)
	return math.Round(value*shift) / shift
}
