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

// writeArchive packs a program with its licence and README: a zip for Windows, else a
// tar.gz. Its name has no version, so that a link to the newest release stays the same.
func writeArchive(dir, platform, program string, backends ...string) (name string, err error) {
	name = "zorilla-" + strings.ReplaceAll(platform, "/", "-")
	files := append([]string{program, "LICENSE", "README.md"}, backends...)
	if strings.HasPrefix(platform, "windows/") {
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
