package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// pilotPlatforms are the platforms that pilots run on.
var pilotPlatforms = []string{"linux/amd64", "linux/arm64"}

// A builder builds programs from the module in the working directory.
type builder struct {
	ec2     bool // build the EC2 backend too
	tmp     string
	finder  *binary.Finder
	overlay string   // file for the -overlay flag of the go command; empty until the pilots are built
	pilots  []string // paths of the embedded pilots
}

// newBuilder returns a builder, which the caller must close. See [binary.Options] for reproducible.
func newBuilder(ec2, reproducible bool) (*builder, error) {
	if _, err := os.Stat(filepath.Join("cmd", "zorilla-pilot")); err != nil {
		return nil, hint.Errorf(errors.New("the working directory is not the root of a clone"), "cd to the directory that has go.mod")
	}
	tmp, err := os.MkdirTemp("", "release-")
	if err != nil {
		return nil, err
	}
	logf("the first build takes several minutes; later builds are faster")
	if ec2 {
		logf("%s", hint.Add("including the EC2 backend", "if you do not use EC2, add --no-ec2 to save about a quarter of the time"))
	}
	finder := binary.New(binary.Options{Dir: ".", Reproducible: reproducible, Log: func(text string) { logf("%s", text) }})
	return &builder{ec2: ec2, tmp: tmp, finder: finder}, nil
}

// close removes the programs that were built.
func (b *builder) close() {
	if err := disk.Remove(b.tmp); err != nil {
		logf("%v", err)
	}
}

// build builds a complete Zorilla for a platform. It returns the paths of the zorilla program and of its backends.
func (b *builder) build(ctx context.Context, platform string) ([]string, error) {
	program, err := b.buildZorilla(ctx, platform)
	if err != nil {
		return nil, err
	}
	if !b.ec2 {
		return []string{program}, nil
	}

	backend := filepath.Join(filepath.Dir(program), binary.BackendName("ec2", platform))
	return []string{program, backend}, b.finder.BuildBackend(ctx, "ec2", platform, backend)
}

// embedPilots builds the pilots and writes the overlay, unless it has already done so. The overlay adds the
// pilots to the program's sources without modifying the checkout.
func (b *builder) embedPilots(ctx context.Context) error {
	if b.overlay != "" {
		return nil
	}
	embedded, err := filepath.Abs(filepath.Join("launcher", "provision", "binary", "embedded"))
	if err != nil {
		return err
	}

	replace := make(map[string]string)
	for _, platform := range pilotPlatforms {
		name := strings.ReplaceAll(platform, "/", "-")
		pilot := filepath.Join(b.tmp, "pilot-"+name)
		if err := b.finder.BuildPilot(ctx, platform, pilot); err != nil {
			return err
		}
		packed, err := binary.Pack(pilot, platform)
		if err != nil {
			return err
		}
		if err := os.WriteFile(pilot+".gz", packed, 0o600); err != nil {
			return err
		}
		replace[filepath.Join(embedded, name+".gz")] = pilot + ".gz"
		b.pilots = append(b.pilots, pilot)
	}

	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	b.overlay = filepath.Join(b.tmp, "overlay.json")
	return os.WriteFile(b.overlay, text, 0o600)
}

// buildZorilla returns the path of the zorilla program, with the pilots embedded. It builds the program once for
// each platform.
func (b *builder) buildZorilla(ctx context.Context, platform string) (out string, err error) {
	out = filepath.Join(b.tmp, strings.ReplaceAll(platform, "/", "-"), "zorilla")
	if strings.HasPrefix(platform, "windows/") {
		out += ".exe"
	}
	if _, err := os.Stat(out); err == nil {
		return out, nil
	}

	if err := b.embedPilots(ctx); err != nil {
		return "", err
	}

	logf("building zorilla for %s", platform)
	// The build would fail if it asked for the version while git is missing or distrusts the clone.
	haveGit := exec.CommandContext(ctx, "git", "status", "--porcelain").Run() == nil
	cmd := exec.CommandContext(ctx, "go", "build", fmt.Sprint("-buildvcs=", haveGit))
	cmd.Args = append(cmd.Args, b.finder.CompilerFlags(platform)...)
	cmd.Args = append(cmd.Args, "-ldflags=-s -w", "-overlay", b.overlay, "-o", out, "./cmd/zorilla")
	cmd.Env = goEnv(platform)
	if output, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build zorilla for %s: %w\n%s", platform, err, output)
	}
	return out, nil
}

// goEnv returns the environment of a go command that builds for a platform.
func goEnv(platform string) []string { return append(os.Environ(), binary.Env(platform)...) }
