package pydist

import (
	"archive/zip"
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/csv"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging"
)

// An Archive writes a zip file whose bytes depend only on the names, contents and executable bits of its files.
type Archive struct {
	zip    *zip.Writer
	record [][]string
}

// NewArchive returns an archive that writes to w.
func NewArchive(w io.Writer) *Archive {
	z := zip.NewWriter(w)
	var fast *flate.Writer // reused, because each writer allocates about 1 MB
	z.RegisterCompressor(zip.Deflate, func(w io.Writer) (_ io.WriteCloser, err error) {
		if fast == nil {
			fast, err = flate.NewWriter(w, flate.BestSpeed)
			return fast, err
		}
		fast.Reset(w)
		return fast, nil
	})
	return &Archive{zip: z}
}

// Add adds a file with the given content.
func (a *Archive) Add(name string, executable bool, content io.Reader) error {
	header := &zip.FileHeader{Name: name, Method: zip.Deflate}
	header.SetMode(0o644)
	if executable {
		header.SetMode(0o755)
	}
	w, err := a.zip.CreateHeader(header)
	if err != nil {
		return err
	}
	h := sha256.New()
	size, err := io.Copy(io.MultiWriter(w, h), content)
	a.record = append(a.record, []string{name, recordHash(h.Sum(nil)), strconv.FormatInt(size, 10)})
	return err
}

// AddFile adds a local file. If edit is not nil, the archive gets its result for the file's content.
func (a *Archive) AddFile(name, file string, edit func(string) string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var content io.Reader = f
	if edit != nil {
		text, err := io.ReadAll(f)
		if err != nil {
			return err
		}
		content = strings.NewReader(edit(string(text)))
	}
	return a.Add(name, staging.ModeOf(file, info)&0o100 != 0, content)
}

// Close completes the archive.
func (a *Archive) Close() error { return a.zip.Close() }

// CloseWheel adds a RECORD to the .dist-info directory with the given name, and completes the archive.
func (a *Archive) CloseWheel(info string) error {
	name := info + "/RECORD"
	var record bytes.Buffer
	if err := csv.NewWriter(&record).WriteAll(append(a.record, []string{name, "", ""})); err != nil {
		return err
	}
	if err := a.Add(name, false, &record); err != nil {
		return err
	}
	return a.Close()
}

// WheelName returns the file name of a wheel of the package with the given compatibility tag.
func (d *Dist) WheelName(tag string) string {
	return strings.ReplaceAll(d.Name, "-", "_") + "-" + d.Version + "-" + tag + ".whl"
}

// PackOptions are the options of [Dist.Pack].
type PackOptions struct {
	// Project is the directory that workers have a copy of. In an editable package, paths below it are
	// replaced as by [Relocate].
	Project string
	// NoScripts omits the programs that the package has in the environment's bin directory.
	NoScripts bool
}

// Pack writes to w a wheel with the package's files as they are now. It omits files that were removed, and the
// files that installers generate.
func (d *Dist) Pack(w io.Writer, o PackOptions) error {
	files, err := d.Files()
	if err != nil {
		return err
	}

	entries, _ := os.ReadFile(filepath.Join(d.Info, "entry_points.txt")) // most packages have no such file
	entryPoints := strings.ReplaceAll(string(entries), " ", "")
	info := filepath.Base(d.Info)
	data := strings.TrimSuffix(info, ".dist-info") + ".data/"

	a := NewArchive(w)
	added := make(map[string]bool)
	for _, f := range files {
		name := f.Name
		base := path.Base(f.Name)
		inPrefix, _ := filepath.Rel(d.prefix, d.Path(f)) // the file is in the environment
		script := filepath.Dir(inPrefix) == "bin" || filepath.Dir(inPrefix) == "Scripts"
		generated := strings.Contains(entryPoints, "\n"+strings.TrimSuffix(base, ".exe")+"=") || d.Name == "pip"

		var edit func(string) string
		switch {
		case added[name], script && (o.NoScripts || generated):
			continue
		case script:
			name = data + "scripts/" + base
			edit = withPortableInterpreter
		case !filepath.IsLocal(name):
			name = data + "data/" + filepath.ToSlash(inPrefix)
		case d.Source != "" && isLoader(name):
			edit = func(text string) string { return Relocate(f.Name, text, o.Project) }
		}

		added[f.Name] = true
		if err := a.AddFile(name, d.Path(f), edit); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	if !added[info+"/WHEEL"] { // Poetry installs the project's own package without this file
		const text = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: " + PureTag + "\n"
		if err := a.Add(info+"/WHEEL", false, strings.NewReader(text)); err != nil {
			return err
		}
	}
	return a.CloseWheel(info)
}

// interpreterLine matches the start of a script that runs with Python. Installers use the second form for
// long paths.
var interpreterLine = lazyregexp.New(`\A#!(?:.*python.*|/bin/sh\n'''exec' .*\n' ''')\n`)

// withPortableInterpreter replaces the interpreter of a Python script by the placeholder that installers
// replace with their own.
func withPortableInterpreter(script string) string {
	return interpreterLine.ReplaceAllString(script, "#!python\n")
}

// WithPythonOfPath makes a script that names a Python in the directory bin use the Python on the PATH instead.
func WithPythonOfPath(script, bin string) string {
	if line := interpreterLine.FindString(script); strings.Contains(line, bin) {
		return "#!/usr/bin/env python\n" + script[len(line):]
	}
	return script
}
