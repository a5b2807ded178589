package conda

import (
	"archive/tar"
	"archive/zip"
	"compress/bzip2"
	"debug/elf"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// InstallScript is the shell script with which a host installs packages. Its comment describes its arguments.
//
//go:embed install.sh
var InstallScript []byte

// OwnInstaller returns the path of the user's micromamba if it runs on every Linux host of the platform subdir.
// Otherwise it returns "". That is the case for builds of Homebrew, Nix or a distribution, which need libraries.
func OwnInstaller(subdir string) string {
	t, err := findTool()
	if err != nil || t.name != "micromamba" {
		return ""
	}

	f, err := elf.Open(t.path)
	if err != nil {
		return ""
	}
	defer f.Close()

	machines := map[string]elf.Machine{"linux-64": elf.EM_X86_64, "linux-aarch64": elf.EM_AARCH64}
	libraries, err := f.ImportedLibraries()
	if err != nil || f.Machine != machines[subdir] || slices.ContainsFunc(libraries, isNotGlibc) {
		return ""
	}

	needs, err := f.DynamicVersionNeeds()
	if err != nil {
		return ""
	}
	const oldestGlibc = 17
	for _, library := range needs {
		for _, version := range library.Needs {
			var minor int
			if _, err := fmt.Sscanf(version.Dep, "GLIBC_2.%d", &minor); err != nil || minor > oldestGlibc {
				return ""
			}
		}
	}
	return t.path
}

func isNotGlibc(library string) bool {
	name, _, _ := strings.Cut(library, ".")
	return !slices.Contains([]string{"libc", "libm", "libdl", "librt", "libpthread", "libresolv", "libutil"}, name) && !strings.HasPrefix(name, "ld-linux")
}

// ExtractInstaller copies the micromamba program from the archive of package p, which is at path, to w.
func ExtractInstaller(w io.Writer, p Package, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}

	budget := unpack.NewBudget("", info.Size(), 0)
	name, zipped := strings.CutSuffix(p.FileName(), ".conda")
	if !zipped {
		return extractProgram(w, bzip2.NewReader(f), budget)
	}
	z, err := zip.NewReader(f, info.Size())
	if err != nil {
		return err
	}
	compressed, err := z.Open("pkg-" + name + ".tar.zst")
	if err != nil {
		return err
	}
	defer compressed.Close()
	files, err := zstd.NewReader(budget.Reader(compressed), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer files.Close()
	return extractProgram(w, files, budget)
}

// extractProgram copies the micromamba program from a tar archive to w.
func extractProgram(w io.Writer, archive io.Reader, budget *unpack.Budget) error {
	r := tar.NewReader(budget.Reader(archive))
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return errors.New("the package has no bin/micromamba")
		}
		if err != nil {
			return err
		}
		if h.Name == "bin/micromamba" {
			if err := budget.Check(h.Size); err != nil { // the holes of a sparse file are not in the stream
				return err
			}
			_, err := io.Copy(w, r)
			return err
		}
	}
}
