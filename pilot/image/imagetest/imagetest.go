// Package imagetest builds container images for tests.
package imagetest

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// Time is the modification time of all members of a layer.
var Time = time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)

// A Member is a file in a tar archive.
type Member struct {
	Type    byte
	Name    string
	Mode    int64
	Content string // the content of a regular file, or the target of a link
}

// File returns a regular file with mode 0644.
func File(name, content string) Member { return Member{tar.TypeReg, name, 0o644, content} }

// Dir returns a directory.
func Dir(name string, mode int64) Member { return Member{tar.TypeDir, name, mode, ""} }

// Symlink returns a symbolic link.
func Symlink(name, target string) Member { return Member{tar.TypeSymlink, name, 0o777, target} }

// Link returns a hard link.
func Link(name, target string) Member { return Member{tar.TypeLink, name, 0o644, target} }

// WithMode returns the member with another mode.
func (m Member) WithMode(mode int64) Member {
	m.Mode = mode
	return m
}

func must(err error) {
	if err != nil {
		panic(err) // writing to memory fails only for an invalid member
	}
}

// Tar returns an uncompressed tar archive.
func Tar(members ...Member) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, m := range members {
		h := &tar.Header{Typeflag: m.Type, Name: m.Name, Mode: m.Mode, ModTime: Time}
		if m.Type != tar.TypeReg {
			h.Linkname = m.Content
			m.Content = ""
		}
		h.Size = int64(len(m.Content))
		must(w.WriteHeader(h))
		_, err := w.Write([]byte(m.Content))
		must(err)
	}
	must(w.Close())
	return b.Bytes()
}

// Gzip compresses data.
func Gzip(data []byte) []byte {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	must(err)
	_, err = w.Write(data)
	must(cmp.Or(err, w.Close()))
	return b.Bytes()
}

// Digest returns the digest of data, as "sha256:HEX".
func Digest(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

// An Image describes an image for Linux.
type Image struct {
	Arch       string // empty means that of this machine
	Tag        string
	Env        []string
	Entrypoint []string
	Cmd        []string
	WorkingDir string
	Layers     [][]byte // uncompressed tar archives
}

type object = map[string]any

func marshal(v any) []byte {
	data, err := json.Marshal(v)
	must(err)
	return data
}

// Config returns the image's configuration.
func (img Image) Config() []byte {
	diffIDs := []string{}
	for _, layer := range img.Layers {
		diffIDs = append(diffIDs, Digest(layer))
	}
	return marshal(object{
		"os":           "linux",
		"architecture": cmp.Or(img.Arch, runtime.GOARCH),
		"config":       object{"Env": img.Env, "Entrypoint": img.Entrypoint, "Cmd": img.Cmd, "WorkingDir": img.WorkingDir},
		"rootfs":       object{"type": "layers", "diff_ids": diffIDs},
	})
}

// Docker returns the members of an archive in the format of "docker save" before version 25.
func Docker(images ...Image) (members []Member) {
	var manifests []object
	for _, img := range images {
		var layers []string
		for _, layer := range img.Layers {
			name := Digest(layer)[7:] + "/layer.tar"
			layers = append(layers, name)
			members = append(members, File(name, string(layer)))
		}
		config := Digest(img.Config())[7:] + ".json"
		members = append(members, File(config, string(img.Config())))
		manifests = append(manifests, object{"Config": config, "Layers": layers, "RepoTags": []string{"test:" + img.Tag}})
	}
	return append(members, File("manifest.json", string(marshal(manifests))))
}

// OCI returns the members of an OCI layout, with layers that are compressed with gzip.
func OCI(images ...Image) (members []Member) {
	blob := func(kind string, data []byte) object {
		members = append(members, File("blobs/sha256/"+Digest(data)[7:], string(data)))
		return object{"mediaType": "application/vnd.oci.image." + kind, "digest": Digest(data), "size": len(data)}
	}
	var manifests []object
	for _, img := range images {
		layers := []object{}
		for _, layer := range img.Layers {
			layers = append(layers, blob("layer.v1.tar+gzip", Gzip(layer)))
		}
		d := blob("manifest.v1+json", marshal(object{"schemaVersion": 2, "config": blob("config.v1+json", img.Config()), "layers": layers}))
		d["annotations"] = object{"org.opencontainers.image.ref.name": cmp.Or(img.Tag, "latest")}
		d["platform"] = object{"os": "linux", "architecture": cmp.Or(img.Arch, runtime.GOARCH)}
		manifests = append(manifests, d)
	}
	return append(members,
		File("oci-layout", `{"imageLayoutVersion": "1.0.0"}`),
		File("index.json", string(marshal(object{"schemaVersion": 2, "manifests": manifests}))))
}

// SIF returns a SIF file for amd64 whose root file system is the given squashfs.
func SIF(squashfs []byte) []byte {
	const descriptor, data = 4096, 8192
	b := make([]byte, data)
	le := binary.LittleEndian
	copy(b[32:], "SIF_MAGIC\x0001\x0002")
	le.PutUint64(b[88:], 1)
	le.PutUint64(b[96:], descriptor)
	d := b[descriptor:]
	le.PutUint32(d, 0x4004) // a partition
	d[4] = 1                // in use
	le.PutUint64(d[17:], data)
	le.PutUint64(d[25:], uint64(len(squashfs)))
	copy(d[201:], "\x01\x00\x00\x00\x02\x00\x00\x0002") // squashfs, the primary partition, amd64
	return append(b, squashfs...)
}

// WriteFile writes data to a file with the given name in a new temporary directory, and returns its path.
func WriteFile(t testing.TB, name string, data []byte) string {
	t.Helper()
	return filepath.Join(WriteDir(t, []Member{File(name, string(data))}), name)
}

// WriteDir writes regular files to a new temporary directory, and returns its path.
func WriteDir(t testing.TB, files []Member) string {
	t.Helper()
	dir := t.TempDir()
	for _, f := range files {
		path := filepath.Join(dir, f.Name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(f.Content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// List describes the files below dir by their paths. A description is the mode in octal, followed by the content
// or its digest for a regular file. For a symbolic link it is "-> TARGET".
func List(t testing.TB, dir string) map[string]string {
	t.Helper()
	list := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		list[filepath.ToSlash(strings.TrimPrefix(path, dir)[1:])], err = describe(path, d)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func describe(path string, d fs.DirEntry) (string, error) {
	if d.Type() == fs.ModeSymlink {
		target, err := os.Readlink(path)
		return "-> " + target, err
	}

	info, err := d.Info()
	if err != nil {
		return "", err
	}
	mode := info.Mode().Perm()
	for bit, octal := range map[fs.FileMode]fs.FileMode{fs.ModeSetuid: 0o4000, fs.ModeSetgid: 0o2000, fs.ModeSticky: 0o1000} {
		if info.Mode()&bit != 0 {
			mode |= octal
		}
	}

	switch {
	case d.IsDir():
		return fmt.Sprintf("%o/", mode), nil
	case !d.Type().IsRegular():
		return d.Type().String(), nil
	}
	data, err := os.ReadFile(path)
	if len(data) > 64 {
		data = []byte(Digest(data))
	}
	return fmt.Sprintf("%o %s", mode, data), err
}
