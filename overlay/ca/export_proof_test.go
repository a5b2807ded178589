package ca

// CachedProofs returns the number of proofs in a verifier's cache.
func CachedProofs(v *Verifier) int { return len(v.current) + len(v.old) }
