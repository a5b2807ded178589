package e2e

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// LockedProject creates a project whose lock file names one small wheel, which provides the module "small". It
// returns the project's directory.
func LockedProject(t testing.TB) (dir string) {
	t.Helper()
	return LockedProjectWith(t, nil)
}

// LockedProjectWith is like [LockedProject], but the wheel also has a file with the given data.
func LockedProjectWith(t testing.TB, data []byte) (dir string) {
	t.Helper()
	var wheel bytes.Buffer
	z := zip.NewWriter(&wheel)
	for _, file := range [][2]string{
		{"small.py", "word = 'installed'\n"},
		{"small.bin", string(data)},
		{"small-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: small\nVersion: 1.0\n"},
		{"small-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n"},
		{"small-1.0.dist-info/RECORD", "small.py,,\nsmall.bin,,\nsmall-1.0.dist-info/METADATA,,\nsmall-1.0.dist-info/WHEEL,,\nsmall-1.0.dist-info/RECORD,,\n"},
	} {
		f, err := z.Create(file[0])
		if err == nil {
			_, err = f.Write([]byte(file[1]))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	lock := fmt.Sprintf("lock-version = '1.0'\ncreated-by = 'test'\n[[packages]]\nname = 'small'\nversion = '1.0'\n"+
		"[[packages.wheels]]\npath = 'small-1.0-py3-none-any.whl'\nhashes = {sha256 = '%x'}\n", sha256.Sum256(wheel.Bytes()))
	for name, text := range map[string]string{"small-1.0-py3-none-any.whl": wheel.String(), "pylock.toml": lock} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
