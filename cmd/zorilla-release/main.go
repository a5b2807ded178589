// Command zorilla-release builds the release files: the zorilla program for Linux, macOS and Windows, with
// the pilots for all site platforms embedded.
//
//	go run ./cmd/zorilla-release --out dist
//
// It writes an archive and a Python wheel for each platform, and SHA256SUMS. The go command takes the
// version from the repository, so build a release from a clean checkout of its tag.
package main

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// pilots are the platforms that pilots run on.
var pilots = []string{"linux/amd64", "linux/arm64"}

func main() {
	out := flag.String("out", "dist", "`directory` for what is built; it is made")
	platforms := flag.String("platforms", "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64", "`list` of platforms of the program")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := release(ctx, *out, strings.Split(*platforms, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// release builds the release files for platforms into out. The working directory must be the root of the
// module.
func release(ctx context.Context, out string, platforms []string) error {
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "release-")
	if err != nil {
		return err
	}
	defer disk.Remove(tmp) //nolint:errcheck // a leftover temporary directory does not spoil the release
	overlay, err := embedPilots(ctx, tmp)
	if err != nil {
		return err
	}
	var made []string
	for _, platform := range platforms {
		program := filepath.Join(tmp, strings.ReplaceAll(platform, "/", "-"), programName(platform))
		if err := build(ctx, overlay, platform, program); err != nil {
			return err
		}
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return err
		}
		backend := filepath.Join(filepath.Dir(program), binary.BackendName("ec2", platform))
		if err := binary.New(binary.Options{Dir: "."}).BuildBackend(ctx, "ec2", platform, backend); err != nil {
			return err
		}
		files, err := pack(out, platform, info.Main.Version, program, backend)
		if err != nil {
			return err
		}
		for _, name := range files {
			fmt.Println(filepath.Join(out, name))
		}
		made = append(made, files...)
	}
	return writeSums(out, made)
}

// pack writes the archive and the wheel of a program and its backends, and returns their names.
func pack(out, platform, version, program string, backends ...string) ([]string, error) {
	archive, err := writeArchive(out, platform, program, backends...)
	if err != nil {
		return nil, err
	}
	wheel, err := writeWheel(out, platform, version, program, backends...)
	return []string{archive, wheel}, err
}

func programName(platform string) string {
	if strings.HasPrefix(platform, "windows/") {
		return "zorilla.exe"
	}
	return "zorilla"
}

// embedPilots builds the pilots and returns a file for the -overlay flag of the go command. The overlay
// adds the pilots to the program's sources without modifying the checkout.
func embedPilots(ctx context.Context, tmp string) (overlay string, err error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	finder := binary.New(binary.Options{Cache: filepath.Join(tmp, "pilots"), Dir: dir, Log: func(text string) { fmt.Fprintln(os.Stderr, text) }})
	replace := make(map[string]string)
	for _, platform := range pilots {
		pilot, err := finder.Find(ctx, platform)
		if err != nil {
			return "", err
		}
		name := strings.ReplaceAll(platform, "/", "-") + ".gz"
		zipped := filepath.Join(tmp, name)
		if err := compress(zipped, pilot.Path); err != nil {
			return "", err
		}
		replace[filepath.Join(dir, "launcher", "provision", "binary", "embedded", name)] = zipped
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay = filepath.Join(tmp, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}

func compress(to, from string) error {
	r, err := os.Open(from)
	if err != nil {
		return err
	}
	defer r.Close()
	w, err := os.Create(to)
	if err != nil {
		return err
	}
	defer w.Close()
	z, _ := gzip.NewWriterLevel(w, gzip.BestCompression)
	if _, err := io.Copy(z, r); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return w.Close()
}

func build(ctx context.Context, overlay, platform, program string) error {
	goos, goarch, _ := strings.Cut(platform, "/")
	// The tag leaves out a Markdown parser that we do not use, and that slows each start.
	cmd := exec.CommandContext(ctx, "go", "build", "-buildvcs=true", "-trimpath", "-tags=urfave_cli_no_docs", "-ldflags=-s -w", "-overlay", overlay, "-o", program, "./cmd/zorilla")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("building zorilla for %s: %w\n%s", platform, err, said)
	}
	return nil
}

// writeSums writes the file that sha256sum --check reads.
func writeSums(dir string, names []string) error {
	slices.Sort(names)
	var text strings.Builder
	for _, name := range names {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		sum := sha256.New()
		_, err = io.Copy(sum, f)
		f.Close()
		if err != nil {
			return err
		}
		fmt.Fprintf(&text, "%x  %s\n", sum.Sum(nil), name)
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), []byte(text.String()), 0o644)
}
