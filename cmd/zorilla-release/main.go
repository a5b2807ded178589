// Command zorilla-release builds a complete Zorilla: the zorilla program with the pilots for all site
// platforms embedded, and the EC2 backend. Run it in the root of a clone:
//
//	go run ./cmd/zorilla-release install   # install the programs on this machine
//	go run ./cmd/zorilla-release wheel     # build the Python package for this machine
//	go run ./cmd/zorilla-release dist      # build archives and wheels for all platforms
//
// The programs do not need the clone or Go afterwards. Their version is taken from the repository, so build
// a release from a clean checkout of its tag. Two releases of one commit with one version of Go are identical.
// The commands install and wheel instead reuse the packages that go run has compiled, so their programs contain
// the paths of the source files.
package main

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

const usage = `Usage: go run ./cmd/zorilla-release COMMAND [flags]

Commands:
  install   install zorilla on this machine
  wheel     build the Python package for this machine
  dist      build archives, wheels and SHA256SUMS for all platforms

Each command lists its flags with --help.
`

// thisPlatform is the platform of this machine.
const thisPlatform = runtime.GOOS + "/" + runtime.GOARCH

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := run(ctx, os.Args[1:])
	stop()
	os.Exit(status)
}

// run executes a command and returns the exit status.
func run(ctx context.Context, args []string) int {
	if len(args) == 0 {
		args = []string{"help"}
	}

	flags := flag.NewFlagSet(args[0], flag.ExitOnError)
	noEC2 := flags.Bool("no-ec2", false, "omit the EC2 backend, which takes minutes to compile")
	var command func(*builder) error
	switch args[0] {
	case "install":
		dir := flags.String("dir", defaultInstallDir(), "install the programs in this `directory`")
		command = func(b *builder) error { return install(ctx, b, *dir) }
	case "wheel":
		out := flags.String("out", "dist", "write the wheel to this `directory`")
		command = func(b *builder) error { return wheel(ctx, b, *out) }
	case "dist":
		out := flags.String("out", "dist", "write the files to this `directory`")
		platforms := flags.String("platforms", "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64", "build for this `list` of platforms")
		command = func(b *builder) error { return dist(ctx, b, *out, strings.Split(*platforms, ",")) }
	default:
		fmt.Fprint(os.Stderr, usage)
		return 2
	}

	if err := flags.Parse(args[1:]); err != nil || flags.NArg() > 0 {
		flags.Usage()
		return 2
	}

	reproducible := args[0] == "dist"
	b, err := newBuilder(!*noEC2, reproducible)
	if err == nil {
		defer b.close()
		err = command(b)
	}
	if err != nil {
		logf("%v", err)
		return 1
	}
	return 0
}

// logf prints a message for the user.
func logf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	fmt.Fprintln(os.Stderr, "zorilla-release:", strings.ReplaceAll(text, "\n", "\n  "))
}

// wheel builds the Python package for this machine into out, and prints the file's path.
func wheel(ctx context.Context, b *builder, out string) error {
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	c, err := buildContents(ctx, b, thisPlatform)
	if err != nil {
		return err
	}
	name, err := writeWheel(out, c)
	if err != nil {
		return err
	}
	fmt.Println(filepath.Join(out, name))
	return nil
}

// dist builds an archive and a wheel for each platform into out, and prints their paths.
//
// It fails if a pilot is over its budget. The other commands do not check that, because a user's version of Go may
// produce larger programs.
func dist(ctx context.Context, b *builder, out string, platforms []string) error {
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}

	if err := b.embedPilots(ctx); err != nil {
		return err
	}
	for _, pilot := range b.pilots {
		if err := checkBudget(pilot); err != nil {
			return fmt.Errorf("%s: %w", filepath.Base(pilot), err)
		}
	}

	var names []string
	for _, platform := range platforms {
		c, err := buildContents(ctx, b, platform)
		if err != nil {
			return err
		}
		for _, write := range []func(string, contents) (string, error){writeArchive, writeWheel} {
			name, err := write(out, c)
			if err != nil {
				return err
			}
			fmt.Println(filepath.Join(out, name))
			names = append(names, name)
		}
	}
	return writeSums(out, names)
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
