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
		t.Errorf("header of a blob of 3000 bytes = %x, %v; want 80000bb8", b.Bytes(), err)
	}
	absent := &wire.Missing{Digest: digest, Reason: "not here"}
	if err := errors.Join(wire.WriteFrame(&b, absent), wire.WriteBlobHeader(&b, wire.MaxManifest+1), wire.WriteFrame(&b, &wire.Received{})); err != nil {
		t.Fatal(err)
	}
	if size, missing, err := wire.ReadAnswer(&b); size != 3000 || missing != nil || err != nil {
		t.Errorf("ReadAnswer of a blob = %d, %v, %v; want size 3000", size, missing, err)
	}
	if _, missing, err := wire.ReadAnswer(&b); !cmp.Equal(missing, absent) || err != nil {
		t.Errorf("ReadAnswer of a missing blob = %v, %v; want the Missing message", missing, err)
	}
	for _, what := range []string{"a blob that is too large", "another message"} {
		if _, _, err := wire.ReadAnswer(&b); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// sameAsLibrary checks that the fast path for manifests either declines b or decodes it as the CBOR
// library does.
func sameAsLibrary(t *testing.T, b []byte) {
	t.Helper()
	files := wire.DecodeFiles(b)
	if files == nil {
		return
	}
	var want wire.Manifest
	err := wire.DecodeList(b, &want)
	if d := cmp.Diff(want, wire.Manifest{Files: files}); d != "" || err != nil {
		t.Fatalf("%x: %v (-library +fast path):\n%s", b, err, d)
	}
}

func TestManifestFastPath(t *testing.T) {
	good := wire.EncodeManifest(&manifest)
	if wire.DecodeFiles(good) == nil {
		t.Fatal("the fast path declined a valid manifest")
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
