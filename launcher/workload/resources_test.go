package workload_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestParseMemory(t *testing.T) {
	for text, want := range map[string][2]int64{
		"4GB":         {4e9, 0},
		"2GB..16GB":   {2e9, 16e9},
		"0.5GB..3GB":  {5e8, 3e9},
		"1GB..1000MB": {1e9, 0},
	} {
		if low, high, err := workload.ParseMemory(text); err != nil || [2]int64{low, high} != want {
			t.Errorf("ParseMemory(%q) = %d, %d, %v; want %v", text, low, high, err, want)
		}
	}
	for _, text := range []string{"", "..", "2GB..", "..2GB", "2..16GB", "2GB..16", "16GB..2GB", "0GB..1GB", "1GB..2GB..4GB", "1GB...5GB", "1GB-2GB", "-1GB..1GB", "1GB..9999TB"} {
		if low, high, err := workload.ParseMemory(text); err == nil {
			t.Errorf("ParseMemory(%q) = %d, %d; want an error", text, low, high)
		}
	}
}
