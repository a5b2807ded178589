package record

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

const (
	// RequestName is the file in the record of a run that has a [sealedRequest].
	RequestName = "request.json"
	// MaxRequestSize is the size in bytes up to which a saved request is read.
	MaxRequestSize = 1 << 30

	keyName = "record-key.json" // in the state directory
)

// A sealedRequest is the request of a run, with the proof that it is the user's own.
type sealedRequest struct {
	V       int             `json:"v"`
	HMAC    []byte          `json:"hmac"` // see [recordKey.sum]
	Request json.RawMessage `json:"request"`
}

// A recordKey authenticates the requests in the user's records. It is created once, and never leaves the state
// directory.
type recordKey struct {
	V   int    `json:"v"`
	Key []byte `json:"key"`
}

// sum covers the name of the run, so that nobody can present the request of one run as that of another.
func (k recordKey) sum(run string, request []byte) []byte {
	mac := hmac.New(sha256.New, k.Key)
	mac.Write([]byte(run + "\n"))
	mac.Write(request)
	return mac.Sum(nil)
}

// keyPath returns the path of the key, given the state directory of any run.
func keyPath(runPath string) string {
	return filepath.Join(filepath.Dir(filepath.Dir(runPath)), keyName)
}

func readKey(path string) (k recordKey, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return k, err
	}
	err = json.Unmarshal(data, &k)
	isUsable := err == nil && k.V == stored.Seal && len(k.Key) == sha256.Size
	if !isUsable {
		err = fmt.Errorf("%s is damaged, or a later version of zorilla has written it", path)
		return k, hint.Errorf(err, "upgrade zorilla, or remove the file; your older records then count as those of another user")
	}
	return k, nil
}

// ensureKey returns the key, and creates it if there is none.
func ensureKey(path string) (recordKey, error) {
	if k, err := readKey(path); !errors.Is(err, fs.ErrNotExist) {
		return k, err
	}

	lock, err := Lock(path + ".lock")
	if err != nil {
		return recordKey{}, err
	}
	defer lock.Close()
	if k, err := readKey(path); !errors.Is(err, fs.ErrNotExist) { // another run was faster
		return k, err
	}

	k := recordKey{V: stored.Seal, Key: make([]byte, sha256.Size)}
	rand.Read(k.Key)
	data, err := json.Marshal(k)
	if err != nil {
		return k, err
	}
	return k, disk.WriteFile(path, data, 0o600)
}

// SealRequest writes the request of the run to its record in an output directory. The request is a JSON value without
// secrets, and without surrounding space.
func (d *Dir) SealRequest(out *Out, request []byte) error {
	key, err := ensureKey(keyPath(d.Path))
	if err != nil {
		return err
	}
	sum, err := json.Marshal(key.sum(d.Name, request))
	if err != nil {
		return err
	}

	// Package json would parse the request again, and that may have a million values.
	sealed := fmt.Appendf(nil, `{"v":%d,"hmac":%s,"request":%s}`+"\n", stored.Seal, sum, request)
	return out.WriteRecord(d.Name, RequestName, sealed)
}

// SealedRequest returns the request in the run's record, and reports whether the user's key authenticates it.
func (r RunInfo) SealedRequest() (request []byte, isOwn bool, err error) {
	data, err := r.readRecord(RequestName, MaxRequestSize)
	if err != nil {
		return nil, false, err
	}
	var sealed sealedRequest
	if err := json.Unmarshal(data, &sealed); err != nil {
		return nil, false, fmt.Errorf("%s: %w", RecordPath(r.Run, RequestName), err)
	}
	if sealed.V != stored.Seal {
		err := fmt.Errorf("%s has the unknown format %d", RecordPath(r.Run, RequestName), sealed.V)
		return nil, false, hint.Errorf(err, "upgrade zorilla")
	}

	key, err := readKey(keyPath(r.Path))
	isOwn = err == nil && hmac.Equal(sealed.HMAC, key.sum(r.Run, sealed.Request))
	return sealed.Request, isOwn, nil
}
