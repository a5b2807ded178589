package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// writeArchive packs the programs with the licence and README into dir: as a zip file for Windows, and
// otherwise as a tar.gz. The name has no version, so that a link to the newest release never changes.
func writeArchive(dir string, p programs) (name string, err error) {
	name = "zorilla-" + strings.ReplaceAll(p.platform, "/", "-")
	files := append([]string{"LICENSE", "README.md"}, p.paths...)
	if strings.HasPrefix(p.platform, "windows/") {
		name += ".zip"
		return name, create(filepath.Join(dir, name), func(w io.Writer) error { return writeZip(w, files) })
	}
	name += ".tar.gz"
	return name, create(filepath.Join(dir, name), func(w io.Writer) error { return writeTar(w, files) })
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

func writeTar(w io.Writer, files []string) error {
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	for _, path := range files {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := t.WriteHeader(&tar.Header{Name: filepath.Base(path), Mode: modeOf(path), Size: int64(len(data))}); err != nil {
			return err
		}
		if _, err := t.Write(data); err != nil {
			return err
		}
	}
	if err := t.Close(); err != nil {
		return err
	}
	return z.Close()
}

func writeZip(w io.Writer, files []string) error {
	z := zip.NewWriter(w)
	for _, path := range files {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := addToZip(z, filepath.Base(path), modeOf(path), data); err != nil {
			return err
		}
	}
	return z.Close()
}

func addToZip(z *zip.Writer, name string, mode int64, data []byte) error {
	header := &zip.FileHeader{Name: name, Method: zip.Deflate}
	header.SetMode(os.FileMode(mode))
	w, err := z.CreateHeader(header)
	if err != nil {
		return err
	}
	_, err = w.Write(data)
	return err
}

// modeOf returns the permissions of a file in an archive. Programs are executable, and text files are not.
func modeOf(path string) int64 {
	if strings.HasPrefix(filepath.Base(path), "zorilla") {
		return 0o755
	}
	return 0o644
}
