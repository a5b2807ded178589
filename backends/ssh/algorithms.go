package ssh

import (
	"fmt"
	"slices"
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

// algorithms sets the algorithms that config offers to a server. The secure ones come first. They are
// followed by those that old servers need, if the user's configuration allows them, for example with
// HostKeyAlgorithms +ssh-rsa.
func algorithms(config *gossh.ClientConfig, host sshconfig.Host) {
	config.Ciphers = ciphers[:]
	config.SetDefaults()

	old := gossh.InsecureAlgorithms()
	for _, c := range []struct {
		keyword string
		old     []string
		list    *[]string
	}{
		{"kexalgorithms", old.KeyExchanges, &config.KeyExchanges},
		{"ciphers", old.Ciphers, &config.Ciphers},
		{"macs", old.MACs, &config.MACs},
		{"hostkeyalgorithms", old.HostKeys, &config.HostKeyAlgorithms},
	} {
		allowed := strings.Split(strings.TrimLeft(host.Value(c.keyword), "+^"), ",")
		list := slices.Clone(*c.list)
		for _, a := range c.old {
			if slices.Contains(allowed, a) && !slices.Contains(list, a) {
				list = append(list, a)
			}
		}
		*c.list = list
	}
}

// algorithmHint returns a hint on how to enable an algorithm that the server requires and that is supported but
// not offered by default.
func algorithmHint(host string, neg *gossh.AlgorithmNegotiationError) string {
	old := gossh.InsecureAlgorithms()
	keyword := "Ciphers"
	known := old.Ciphers
	switch {
	case neg.What == "key exchange":
		keyword = "KexAlgorithms"
		known = old.KeyExchanges
	case neg.What == "host key":
		keyword = "HostKeyAlgorithms"
		known = old.HostKeys
	case strings.HasSuffix(neg.What, "MAC"):
		keyword = "MACs"
		known = old.MACs
	}
	for _, a := range neg.RequestedAlgorithms {
		if slices.Contains(known, a) {
			return fmt.Sprintf("to allow the server's outdated algorithm, add `Host %s` and `%s +%s` to ~/.ssh/config", host, keyword, a)
		}
	}
	return "use " + systemClient + " for this host, or ask its administrator to enable current SSH algorithms"
}
