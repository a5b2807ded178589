package gattest

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"io"
	"regexp"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// testSecretInListing checks that another user cannot read a job's input in the middleware's listing. A
// site with public scripts must reject the job instead.
func testSecretInListing(s *site) {
	secret := "secret-" + rand.Text()
	spec := gat.JobSpec{Argv: s.Tool(ToolSleep), Name: "n" + rand.Text()[:8], Stdin: []byte(secret)}
	if s.PublicScripts {
		withFile := gat.JobSpec{Argv: spec.Argv, Files: []gat.JobFile{{Name: "secret", Mode: 0o600, Data: spec.Stdin}}}
		for _, spec := range []gat.JobSpec{spec, withFile} {
			ids, err := s.Submit(s.ctx, spec)
			s.checkClass(err, gat.Invalid, "submit a secret to a site with public scripts")
			if len(ids) > 0 {
				s.cancel(ids)
			}
		}
		return
	}
	if s.Listing == nil {
		s.Skip("the harness has no Listing")
	}
	ids := s.submit(spec)
	s.awaitRunning(ids)
	listing := s.Listing(s.T)
	if !strings.Contains(listing, spec.Name) {
		s.Errorf("the other user's listing does not show the job %s:\n%s", spec.Name, listing)
	}
	if Reveals(listing, secret) {
		s.Errorf("another user can read the secret in the listing:\n%s", listing)
	}
	s.cancel(ids)
}

// needInput skips the test if the site's jobs cannot have input.
func (s *site) needInput() {
	if s.PublicScripts {
		s.Skip("a site with public scripts takes no input")
	}
}

// maxEncodings is the number of nested encodings that [Reveals] removes.
const maxEncodings = 3

// Reveals reports whether text contains secret, either plainly or in nested layers of base64 and
// hexadecimal. Each layer may be compressed with gzip, and may be wrapped over several lines.
func Reveals(text, secret string) bool { return reveals(text, secret, maxEncodings) }

func reveals(text, secret string, layers int) bool {
	if strings.Contains(text, secret) {
		return true
	}
	if layers == 0 {
		return false
	}
	unwrapped := regexp.MustCompile(`(\n|\\n)[ \t]*`).ReplaceAllString(text, "")
	for _, word := range regexp.MustCompile(`[A-Za-z0-9+/]{24,}`).FindAllString(unwrapped, -1) {
		for _, data := range decodings(word) {
			if reveals(string(gunzip(data)), secret, layers-1) {
				return true
			}
		}
	}
	return false
}

// decodings decodes word at every alignment, because other text may precede the encoded data. Each
// decoding stops at the first invalid character.
func decodings(word string) [][]byte {
	var all [][]byte
	for skip := range 4 {
		fromBase64, _ := base64.RawStdEncoding.DecodeString(word[skip:])
		fromHex, _ := hex.DecodeString(word[skip:])
		all = append(all, fromBase64, fromHex)
	}
	return all
}

// gunzip returns the readable part of the first gzip stream in data. It returns data if there is none.
func gunzip(data []byte) []byte {
	start := bytes.Index(data, []byte("\x1f\x8b\x08"))
	if start < 0 {
		return data
	}
	r, err := gzip.NewReader(bytes.NewReader(data[start:]))
	if err != nil {
		return data
	}
	plain, _ := io.ReadAll(r) // other text may follow the stream
	return plain
}
