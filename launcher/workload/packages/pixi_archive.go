package packages

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
)

// A pixiArchive is an archive of an environment made by pixi-pack. It holds a channel with conda packages, and
// possibly wheels. Hosts get these packages like any others.
type pixiArchive struct{ condaArchive }

// The packContents of a pixi-pack archive describe the environment.
type packContents struct {
	platform string                  // such as "linux-64"
	conda    map[string]condaPackage // by the name of the package's file
}

// maxPackIndex is the maximum size in bytes of a JSON file in the archive.
const maxPackIndex = 64 << 20

// prepare implements [source].
func (s *pixiArchive) prepare(w *preparation) error {
	contents, err := s.readContents()
	if err != nil {
		return err
	}
	if want := w.platform.conda(); contents.platform != want {
		return hint.Errorf(fmt.Errorf("the archive was made for %q, but the site needs %q", contents.platform, want), "run pixi-pack --platform %s", want)
	}
	if w.planOnly {
		w.set.Bytes, err = sizeOf(s.archive)
		return err
	}
	dir, err := os.MkdirTemp(w.dir, "pack-")
	if err != nil {
		return err
	}
	defer removeDir(dir) // the packages are copied to the cache
	var wheels []lockedPackage
	err = s.walk(func(name string, content io.Reader) error {
		base := path.Base(name)
		p, isConda := contents.conda[base]
		if !isConda && !strings.HasSuffix(base, ".whl") {
			return nil
		}
		file := filepath.Join(dir, base)
		sum, err := writeHashed(file, content)
		if isConda {
			p.Path = file
			p.SHA256 = sum
			contents.conda[base] = p
			return err
		}
		project, _, _ := strings.Cut(base, "-")
		wheels = append(wheels, lockedPackage{Name: project, Wheels: []artefact{{Path: file, Hashes: map[string]string{"sha256": sum}}}})
		return err
	})
	if err != nil {
		return err
	}
	var list []condaPackage
	for _, name := range slices.Sorted(maps.Keys(contents.conda)) {
		list = append(list, contents.conda[name])
	}
	if err := w.addConda(list, condaPrefix); err != nil {
		return err
	}
	w.activateConda(condaPrefix)
	return w.addLockedPython(wheels, pythonIn(list), condaPrefix)
}

// readContents reads the archive's pixi-pack.json and the indexes of its channel.
func (s *pixiArchive) readContents() (*packContents, error) {
	var about struct{ Version, Platform string }
	all := make(map[string]condaPackage)
	index := struct {
		Old map[string]condaPackage `json:"packages"`
		New map[string]condaPackage `json:"packages.conda"`
	}{all, all}
	err := s.walk(func(name string, content io.Reader) error {
		decoder := json.NewDecoder(io.LimitReader(content, maxPackIndex))
		switch {
		case name == "pixi-pack.json":
			return decoder.Decode(&about)
		case path.Base(name) == "repodata.json":
			return decoder.Decode(&index)
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case about.Version == "":
		return nil, errors.New("not a pixi-pack archive: cannot find pixi-pack.json")
	case about.Version != "1":
		return nil, fmt.Errorf("the archive has format version %q, but only version 1 is supported", about.Version)
	}
	return &packContents{platform: about.Platform, conda: all}, nil
}

// walk calls visit for each regular file in the archive.
func (s *pixiArchive) walk(visit func(name string, content io.Reader) error) error {
	f, err := os.Open(s.archive)
	if err != nil {
		return err
	}
	defer f.Close()
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("not a pixi-pack archive: %w", err)
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		if err := visit(path.Clean(h.Name), r); err != nil {
			return fmt.Errorf("%s: %w", h.Name, err)
		}
	}
}

// writeHashed writes content to a new file, and returns its SHA-256 in hexadecimal.
func writeHashed(file string, content io.Reader) (string, error) {
	f, err := os.Create(file)
	if err != nil {
		return "", err
	}
	h := sha256.New()
	_, err = io.Copy(io.MultiWriter(f, h), content)
	return hex.EncodeToString(h.Sum(nil)), errors.Join(err, f.Close())
}
