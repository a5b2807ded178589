package ssh

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
)

// ciphers lists the ciphers in order of preference: authenticated ones first, and cheaper ones first
// within each group.
var ciphers = [...]string{
	gossh.CipherAES128GCM, gossh.CipherChaCha20Poly1305, gossh.CipherAES256GCM,
	gossh.CipherAES128CTR, gossh.CipherAES192CTR, gossh.CipherAES256CTR,
}

// authenticatedCiphers is the number of ciphers at the start of [ciphers] that need no MAC.
const authenticatedCiphers = 3

// curve25519Alias is the name under which servers before OpenSSH 7.4 know curve25519-sha256.
const curve25519Alias = "curve25519-sha256@libssh.org"

// algorithms returns the settings for the transport, with only the algorithms that the user's configuration allows. The
// secure ones come first, and hostKeys has those for host keys. They are followed by those that old servers need, which the
// configuration must name, for example with HostKeyAlgorithms +ssh-rsa.
func algorithms(host sshconfig.Host, hostKeys []string) (*gossh.ClientConfig, error) {
	secure := gossh.SupportedAlgorithms()
	old := gossh.InsecureAlgorithms()
	allowed := func(keyword string, secure, old []string) []string {
		return slices.DeleteFunc(slices.Concat(secure, old), func(a string) bool { return !host.Allows(keyword, a, !slices.Contains(old, a)) })
	}

	config := new(gossh.ClientConfig)
	config.KeyExchanges = allowed("kexalgorithms", append(secure.KeyExchanges, curve25519Alias), old.KeyExchanges)
	config.Ciphers = allowed("ciphers", ciphers[:], old.Ciphers)
	config.MACs = allowed("macs", secure.MACs, old.MACs)
	config.HostKeyAlgorithms = allowed("hostkeyalgorithms", hostKeys, old.HostKeys)
	config.RekeyThreshold = rekeyBytes(host)

	// The library replaces an empty list with its defaults.
	keyword := ""
	switch {
	case len(config.KeyExchanges) == 0:
		keyword = "KexAlgorithms"
	case len(config.HostKeyAlgorithms) == 0:
		keyword = "HostKeyAlgorithms"
	case len(config.Ciphers) == 0:
		keyword = "Ciphers"
	case len(config.MACs) == 0:
		config.Ciphers = allowed("ciphers", ciphers[:authenticatedCiphers], nil)
		if len(config.Ciphers) == 0 {
			keyword = "MACs"
		}
	}
	if keyword != "" {
		return nil, unsupported(fmt.Errorf("ssh:// can use none of the %s in the ssh configuration of %s", keyword, host.Alias))
	}
	return config, nil
}

// rekeyBytes returns the first argument of RekeyLimit in bytes. Zero means the default of the cipher.
func rekeyBytes(host sshconfig.Host) uint64 {
	size, _, _ := strings.Cut(strings.ToUpper(host.Value("rekeylimit")), " ")
	number := strings.TrimRight(size, "KMG")
	n, _ := strconv.ParseFloat(number, 64) // also "default" gives zero
	shift := map[string]int{"K": 10, "M": 20, "G": 30}[size[len(number):]]
	return uint64(math.Ldexp(max(n, 0), shift))
}

// signatureAlgorithms returns the algorithms with which a keyword of the configuration lets a key or a certificate sign.
// The names are those for plain keys.
func signatureAlgorithms(host sshconfig.Host, keyword string, key gossh.PublicKey) []string {
	plain := plainKey(key).Type()
	if plain != gossh.KeyAlgoRSA {
		if host.Allows(keyword, key.Type(), true) {
			return []string{plain}
		}
		return nil
	}

	certSuffix := strings.TrimPrefix(key.Type(), plain)
	return slices.DeleteFunc([]string{gossh.KeyAlgoRSASHA256, gossh.KeyAlgoRSASHA512, gossh.KeyAlgoRSA}, func(a string) bool {
		return !host.Allows(keyword, a+certSuffix, a != gossh.KeyAlgoRSA)
	})
}

// algorithmHint returns a hint on how to enable an algorithm that the server requires and that is supported but
// was not offered.
func algorithmHint(host string, neg *gossh.AlgorithmNegotiationError) string {
	keyword := "Ciphers"
	of := func(a gossh.Algorithms) []string { return a.Ciphers }
	switch {
	case neg.What == "key exchange":
		keyword = "KexAlgorithms"
		of = func(a gossh.Algorithms) []string { return a.KeyExchanges }
	case neg.What == "host key":
		keyword = "HostKeyAlgorithms"
		of = func(a gossh.Algorithms) []string { return a.HostKeys }
	case strings.HasSuffix(neg.What, "MAC"):
		keyword = "MACs"
		of = func(a gossh.Algorithms) []string { return a.MACs }
	}

	for _, a := range neg.RequestedAlgorithms {
		if slices.Contains(of(gossh.SupportedAlgorithms()), a) {
			return fmt.Sprintf("check whether %s in the ssh configuration should allow the server's %s, or use %s for this host", keyword, a, systemClient)
		}
	}
	for _, a := range neg.RequestedAlgorithms {
		if slices.Contains(of(gossh.InsecureAlgorithms()), a) {
			return fmt.Sprintf("to allow the server's outdated algorithm, add `Host %s` and `%s +%s` to ~/.ssh/config", host, keyword, a)
		}
	}
	return "use " + systemClient + " for this host, or ask its administrator to enable current SSH algorithms"
}
