package packages

import (
	"os"
	"path/filepath"
	"testing"
)

// The files of a repacked package are copied byte for byte, even if they start with a byte order mark.
func TestInstalledFilesAreExact(t *testing.T) {
	prefix := t.TempDir()
	info := filepath.Join(prefix, "p-1.dist-info")
	if err := os.Mkdir(info, 0o755); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"table.csv": "\xef\xbb\xbfa,b\n", "weights.bin": "\xff\xfe\x01\x00"}
	record := ""
	for name, data := range want {
		record += name + ",,\n"
		if err := os.WriteFile(filepath.Join(prefix, name), []byte(data), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(info, "RECORD"), []byte(record), 0o644); err != nil {
		t.Fatal(err)
	}
	got, err := installedFiles(prefix, info, true)
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range want {
		if got[name] != data {
			t.Errorf("%s is %q, want %q", name, got[name], data)
		}
	}
}
