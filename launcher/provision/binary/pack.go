package binary

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"errors"
)

// Pack inspects the pilot binary at path, and returns it in the gzip format, to be embedded in a release. The gzip
// comment is the binary's digest, so a run that finds the pilot at its sites need not decompress it.
func Pack(path, platform string) ([]byte, error) {
	b, err := accept(inspectFile(path, platform))
	if err != nil {
		return nil, err
	}

	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	z.Comment = b.Digest
	if err := b.copyTo(z); err != nil {
		return nil, err
	}
	z.Close()
	return out.Bytes(), nil
}

// unpack describes the binary in a result of [Pack], without decompressing it.
func unpack(packed []byte, platform string) (*Binary, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	if len(r.Comment) != 2*sha256.Size {
		return nil, errors.New("the file was not made by zorilla-release")
	}

	size := binary.LittleEndian.Uint32(packed[len(packed)-4:]) // a gzip file ends with the size of its content
	return &Binary{Platform: platform, Digest: r.Comment, Size: int64(size), Static: true, packed: packed}, nil
}
