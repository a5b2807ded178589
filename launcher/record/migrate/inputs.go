package migrate

import (
	"encoding/gob"
	"io"
)

// ScreenedInputs reports whether the run that has written an inputs.gob without a version has kept secrets out of its
// inputs, or has noted that it did not. b0f60f71 and 572bc9dc did neither. Their index lacks the field Local.
func ScreenedInputs(index io.Reader) bool {
	// The decoder fails if the two types have no field in common.
	return gob.NewDecoder(index).Decode(new(struct{ Local bool })) == nil
}
