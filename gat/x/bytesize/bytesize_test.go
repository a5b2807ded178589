package bytesize_test

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
)

func TestParse(t *testing.T) {
	for in, want := range map[string]int64{
		"512MiB": 512 << 20, "4GB": 4e9, "1.5 GB": 15e8, "100B": 100, "2kB": 2000, "2KB": 2000,
		"1KiB": 1024, "1TiB": 1 << 40, "0B": 0, " 3 PB ": 3e15, "4G": 4 << 30, "4g": 4 << 30, "500M": 500 << 20, "1.5T": 3 << 39, "2k": 2048,
	} {
		if got, err := bytesize.Parse(in); err != nil || got != want {
			t.Errorf("Parse(%q) = %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "4", "4b", "4Q", "GB", "-4GB", "+4GB", "1e3GB", "NaNGB", "4 G B", "9999999PB", "0x10MB", "1_0MB", "4gb"} {
		if got, err := bytesize.Parse(in); err == nil {
			t.Errorf("Parse(%q) = %d, want an error", in, got)
		}
	}
}

func TestFormat(t *testing.T) {
	for in, want := range map[int64]string{
		0: "0 B", 999: "999 B", 1000: "1.0 kB", 9949: "9.9 kB", 9960: "10 kB", 999_499: "999 kB", 999_600: "1.0 MB", 5e9: "5.0 GB", 9e18: "9000 PB",
	} {
		if got := bytesize.Format(in); got != want {
			t.Errorf("Format(%d) = %q, want %q", in, got, want)
		}
	}
}

func ExampleFormatPrecise() {
	fmt.Println(bytesize.FormatPrecise(1e9), "<", bytesize.FormatPrecise(1_016_000_000))
	// Output: 1 GB < 1.02 GB
}

func ExampleFormatBinary() {
	fmt.Println(bytesize.FormatBinary(4000<<20), "<", bytesize.FormatBinary(4<<30))
	// Output: 3.9 GB < 4 GB
}
