package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// writeArchive packs c into dir: as a zip file for Windows, and otherwise as a tar.gz. Unpacking it in a directory
// such as ~/.local installs it. The name has no version, so that a link to the newest release never changes.
func writeArchive(dir string, c contents) (name string, err error) {
	extension := ".tar.gz"
	write := writeTar
	if strings.HasPrefix(c.platform, "windows/") {
		extension = ".zip"
		write = writeZip
	}

	name = "zorilla-" + strings.ReplaceAll(c.platform, "/", "-") + extension
	files := slices.Concat(below("bin", c.programs), below("share", c.shared), below("share/doc/zorilla", c.licenses))
	return name, create(filepath.Join(dir, name), func(w io.Writer) error { return write(w, files, c.committed) })
}

func create(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := write(f); err != nil {
		return err
	}
	return f.Close()
}

func writeTar(w io.Writer, files []file, modified time.Time) error {
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	for _, f := range files {
		if err := t.WriteHeader(&tar.Header{Name: f.name, Mode: int64(f.mode), Size: int64(len(f.data)), ModTime: modified}); err != nil {
			return err
		}
		if _, err := t.Write(f.data); err != nil {
			return err
		}
	}

	if err := t.Close(); err != nil {
		return err
	}
	return z.Close()
}

func writeZip(w io.Writer, files []file, modified time.Time) error {
	z := zip.NewWriter(w)
	for _, f := range files {
		header := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: modified}
		header.SetMode(f.mode)
		entry, err := z.CreateHeader(header)
		if err != nil {
			return err
		}
		if _, err := entry.Write(f.data); err != nil {
			return err
		}
	}
	return z.Close()
}
