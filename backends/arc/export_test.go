package arc

// NewWith returns a backend with the given environment.
func NewWith(env map[string]string) *Backend {
	b := New()
	b.getenv = func(name string) string { return env[name] }
	return b
}
