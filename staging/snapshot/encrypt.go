package snapshot

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// An encrypted snapshot ([Version]) has one file. Its chunks are the parts of the original snapshot, each
// encrypted separately: the manifest, the modification times, and then the chunks of all files in order.
// The node that stores it learns the sizes of the parts and which of them are equal, so it can still skip
// those that it already has.

// encryption holds the state for encrypting the chunks of a file snapshot when they are requested.
type encryption struct {
	key   wire.Secret
	plain map[wire.Digest]wire.Digest // maps the digest of each encrypted chunk to the digest of its plaintext
	lists map[wire.Digest][]byte      // the unencrypted manifest and list of modification times, by digest
}

// crypt encrypts or decrypts a blob. The key stream is derived from the blob's plain digest, so it is
// unique to that blob. The same digest authenticates the blob.
func crypt(key wire.Secret, plain wire.Digest, dst, src []byte) []byte {
	mac := hmac.New(sha256.New, key[:])
	mac.Write(plain[:])
	block, _ := aes.NewCipher(mac.Sum(nil)) // cannot fail: the key has the right size
	cipher.NewCTR(block, make([]byte, aes.BlockSize)).XORKeyStream(dst, src)
	return dst
}

// encrypted returns the encrypted form of the chunk or manifest whose plaintext has the given digest.
func (v *Version) encrypted(ctx context.Context, plain wire.Digest, buf []byte) ([]byte, error) {
	if list, ok := v.encryption.lists[plain]; ok {
		return crypt(v.encryption.key, plain, make([]byte, len(list)), list), nil
	}
	data, err := v.chunks.Blob(ctx, plain, buf)
	if err != nil {
		return nil, err
	}
	return crypt(v.encryption.key, plain, data, data), nil
}

// content returns the chunks of all files, except holes.
func (v *Version) content() (chunks []wire.Chunk) {
	for i := range v.Files {
		for _, c := range v.Files[i].Data() {
			chunks = append(chunks, c)
		}
	}
	return chunks
}

// Encrypt returns an encrypted copy of v, for a node that must store it without being able to read it. The
// copy takes no disk space. The caller must release it.
func (v *Version) Encrypt(ctx context.Context, key wire.Secret) (*Version, error) {
	e := v.Clone()
	e.encryption = &encryption{key, make(map[wire.Digest]wire.Digest), map[wire.Digest][]byte{v.Name.Root: v.manifest, v.Name.Times: v.times}}

	file := wire.File{Path: "encrypted"}
	var buf []byte
	var err error
	for _, c := range append([]wire.Chunk{{Digest: v.Name.Root}, {Digest: v.Name.Times}}, v.content()...) {
		if buf, err = e.encrypted(ctx, c.Digest, buf); err != nil || ctx.Err() != nil {
			break
		}
		d := wire.Digest(blake3.Sum256(buf))
		e.encryption.plain[d] = c.Digest
		file.Chunks, file.Size = append(file.Chunks, wire.Chunk{Digest: d, Size: uint32(len(buf))}), file.Size+int64(len(buf))
	}

	e.Files = []File{{File: file}}
	if err = cmp.Or(err, context.Cause(ctx), e.Seal()); err != nil {
		e.Release()
		return nil, err
	}
	return e, nil
}

// A FetchFunc fetches and verifies chunks and passes them to take, as [staging.Blobs.Chunks] does.
type FetchFunc func(ctx context.Context, chunks []wire.Chunk, take func(wire.Digest, []byte) error) error

// Chunks is a [FetchFunc] that reads the chunks of the snapshot v on this node, without a download.
func (v *Version) Chunks(ctx context.Context, chunks []wire.Chunk, take func(wire.Digest, []byte) error) error {
	for _, c := range chunks {
		data, err := Read(ctx, v, c)
		if err == nil {
			err = take(c.Digest, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Decrypt returns the original of the encrypted snapshot v. It needs only v's list of files, and calls
// fetch for the chunks that the store lacks.
func (v *Version) Decrypt(ctx context.Context, key wire.Secret, name staging.Name, fetch FetchFunc, filter Filter) (*Version, error) {
	blobs := v.content()
	if len(blobs) < 2 {
		return nil, fmt.Errorf("%w: the encrypted snapshot has no manifest", wire.ErrInvalid)
	}

	forms := map[wire.Digest]wire.Chunk{name.Root: blobs[0], name.Times: blobs[1]}
	get := decrypting(key, forms, fetch)
	var mu sync.Mutex
	lists := make(map[wire.Digest][]byte)
	err := get(ctx, []wire.Chunk{{Digest: name.Root}, {Digest: name.Times}}, func(d wire.Digest, data []byte) error {
		mu.Lock()
		defer mu.Unlock()
		lists[d] = data
		return nil
	})

	plain := New(v.store)
	plain.Name, plain.manifest, plain.times = name, lists[name.Root], lists[name.Times]
	if err = cmp.Or(err, plain.decode(filter)); err != nil {
		return nil, err
	}

	content := plain.content()
	if len(content) != len(blobs)-2 {
		return nil, fmt.Errorf("%w: the encrypted snapshot has %d chunks instead of %d", wire.ErrInvalid, len(blobs)-2, len(content))
	}
	for i, c := range content {
		forms[c.Digest] = blobs[2+i]
	}

	if err := get(ctx, plain.Missing(filter), plain.Put); err != nil {
		plain.Release()
		return nil, err
	}
	return plain, nil
}

// decrypting returns a FetchFunc that gets plain chunks by fetching and decrypting their encrypted forms.
// The take function passed to it may retain the data.
func decrypting(key wire.Secret, forms map[wire.Digest]wire.Chunk, fetch FetchFunc) FetchFunc {
	return func(ctx context.Context, chunks []wire.Chunk, take func(wire.Digest, []byte) error) error {
		var wanted []wire.Chunk
		plain := make(map[wire.Digest][]wire.Digest) // tiny chunks can have the same encrypted form
		for _, c := range chunks {
			form := forms[c.Digest]
			if plain[form.Digest] == nil {
				wanted = append(wanted, form)
			}
			plain[form.Digest] = append(plain[form.Digest], c.Digest)
		}

		return fetch(ctx, wanted, func(form wire.Digest, encrypted []byte) error {
			for _, d := range plain[form] {
				data := crypt(key, d, make([]byte, len(encrypted)), encrypted)
				if wire.Digest(blake3.Sum256(data)) != d {
					return fmt.Errorf("decrypted chunk %s: %w", d, staging.ErrWrongBytes)
				}
				if err := take(d, data); err != nil {
					return err
				}
			}
			return nil
		})
	}
}
