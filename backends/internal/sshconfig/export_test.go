package sshconfig

// Parsed returns the Host for the given output of ssh -G.
func Parsed(text []byte, home, host string) (Host, error) {
	v := parse(text)
	v.rehome("/home/account", home)
	return v.host(query{home: home, host: host, printed: true})
}
