package format_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for in, want := range map[string]time.Duration{
		"90m": 90 * time.Minute, "1h30m": 90 * time.Minute, "2d": 2 * day, "2d12h": 60 * time.Hour, "0.5d": 12 * time.Hour, "45s": 45 * time.Second, "0s": 0,
		// The formats of sbatch.
		"02:00:00": 2 * time.Hour, "1-12:00:00": 36 * time.Hour, "2-0": 2 * day, "1-6:30": 30*time.Hour + 30*time.Minute, "120:00:00": 5 * day,
	} {
		if got, err := format.ParseDuration(in); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v; want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "90", "d", "-1h", "1h-30m", "1:30", "1:", ":30", "1:2:3:4", "1-", "-1", "1-1-1", "1.5:00:00", "+1:00:00", "1:-2:00", "99999999:00:00", "2dd", "x", "40000d", "NaNd", "Infd", "1d1d", "9999999h"} {
		if got, err := format.ParseDuration(in); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", in, got)
		}
	}
}

func TestFormatDuration(t *testing.T) {
	for in, want := range map[time.Duration]string{
		0: "0s", -time.Hour: "0s", 1400 * time.Millisecond: "1s", 90 * time.Minute: "1h30m", 60 * time.Hour: "2d12h", 59*time.Second + 600*time.Millisecond: "1m",
	} {
		if got := format.FormatDuration(in); got != want {
			t.Errorf("FormatDuration(%v) = %q, want %q", in, got, want)
		}
		if back, err := format.ParseDuration(want); err != nil || format.FormatDuration(back) != want {
			t.Errorf("ParseDuration(%q) = %v, %v", want, back, err)
		}
	}
}
