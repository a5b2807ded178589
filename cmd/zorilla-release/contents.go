package main

import (
	"context"
	"debug/buildinfo"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// contents is everything in the archive and the wheel of one platform. In a release it depends only on the commit
// and on the version of Go, so that anyone can repeat a build and compare the result.
type contents struct {
	platform  string
	version   string    // version of the Go module
	committed time.Time // the modification time of all files

	programs []file
	shared   []file // the manual page and the completions, by their paths below a directory such as /usr/share
	licenses []file
}

// A file is an entry of an archive or a wheel.
type file struct {
	name string // with slashes
	mode fs.FileMode
	data []byte
}

// below returns a copy of files, with dir in front of each name.
func below(dir string, files []file) []file {
	files = slices.Clone(files)
	for i, f := range files {
		files[i].name = path.Join(dir, f.name)
	}
	return files
}

// readFiles returns the files at the given paths, under their base names.
func readFiles(mode fs.FileMode, paths ...string) ([]file, error) {
	var files []file
	for _, name := range paths {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		files = append(files, file{filepath.Base(name), mode, data})
	}
	return files, nil
}

// buildContents builds the programs for a platform, and collects the files that accompany them.
func buildContents(ctx context.Context, b *builder, platform string) (contents, error) {
	programs, err := b.build(ctx, platform)
	if err != nil {
		return contents{}, err
	}
	info, err := buildinfo.ReadFile(programs[0])
	if err != nil {
		return contents{}, err
	}

	c := contents{platform: platform, version: info.Main.Version, committed: commitTime(info)}
	if c.programs, err = readFiles(0o755, programs...); err != nil {
		return contents{}, err
	}
	if c.licenses, err = licenseFiles(ctx, slices.Concat(programs, b.pilots)); err != nil {
		return contents{}, err
	}

	native, err := b.buildZorilla(ctx, thisPlatform)
	if err != nil {
		return contents{}, err
	}
	c.shared, err = sharedFiles(ctx, native)
	return c, err
}

// commitTime returns the time of the commit that a program was built from. If that is unknown, it returns the
// earliest time that a zip file can store.
func commitTime(info *buildinfo.BuildInfo) time.Time {
	for _, s := range info.Settings {
		if t, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
			return t
		}
	}
	return time.Date(1980, time.January, 1, 0, 0, 0, 0, time.UTC)
}

// sharedFiles runs a zorilla program to get its manual page and its completions.
func sharedFiles(ctx context.Context, zorilla string) ([]file, error) {
	var files []file
	for _, f := range []struct {
		name string
		args []string
	}{
		{"man/man1/zorilla.1", []string{"man"}},
		{"bash-completion/completions/zorilla", []string{"completion", "bash"}},
		{"fish/vendor_completions.d/zorilla.fish", []string{"completion", "fish"}},
		{"zsh/site-functions/_zorilla", []string{"completion", "zsh"}},
	} {
		cmd := exec.CommandContext(ctx, zorilla, f.args...)
		cmd.Stderr = os.Stderr
		data, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("generate %s: %w", f.name, err)
		}
		files = append(files, file{f.name, 0o644, data})
	}
	return files, nil
}
