package wire_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestAnswers(t *testing.T) {
	var b bytes.Buffer
	if err := wire.WriteBlobHeader(&b, 3000); err != nil || hex.EncodeToString(b.Bytes()) != "80000bb8" {
		t.Errorf("the header of 3000 bytes is %x, %v", b.Bytes(), err)
	}
	absent := &wire.Missing{Digest: digest, Reason: "not here"}
	if err := errors.Join(wire.WriteFrame(&b, absent), wire.WriteBlobHeader(&b, wire.MaxManifest+1), wire.WriteFrame(&b, &wire.Received{})); err != nil {
		t.Fatal(err)
	}
	if size, missing, err := wire.ReadAnswer(&b); size != 3000 || missing != nil || err != nil {
		t.Errorf("a blob is read as %d, %v, %v", size, missing, err)
	}
	if _, missing, err := wire.ReadAnswer(&b); !cmp.Equal(missing, absent) || err != nil {
		t.Errorf("a missing blob is read as %v, %v", missing, err)
	}
	for _, what := range []string{"a blob that is too large", "another message"} {
		if _, _, err := wire.ReadAnswer(&b); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// sameAsLibrary holds that the short cut for manifests gives what the library gives, or nothing.
func sameAsLibrary(t *testing.T, b []byte) {
	t.Helper()
	files := wire.DecodeFiles(b)
	if files == nil {
		return
	}
	var want wire.Manifest
	err := wire.DecodeList(b, &want)
	if d := cmp.Diff(want, wire.Manifest{Files: files}); d != "" || err != nil {
		t.Fatalf("%x: %v (-library +short cut):\n%s", b, err, d)
	}
}

func TestManifestShortCut(t *testing.T) {
	good := wire.EncodeManifest(&manifest)
	if wire.DecodeFiles(good) == nil {
		t.Fatal("it is not taken")
	}
	for i := range good {
		sameAsLibrary(t, good[:i])
		for bit := range 8 {
			altered := bytes.Clone(good)
			altered[i] ^= 1 << bit
			sameAsLibrary(t, altered)
		}
	}
}
