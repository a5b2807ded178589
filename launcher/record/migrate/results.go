package migrate

// CollectsWithoutKeys reports whether the release with the given build in its ledger may download the results of an ended
// run that has no keys. b0f60f71 did that over the login, and its results lack the records that a hub needs. Like the two
// later releases, it has recorded no build.
func CollectsWithoutKeys(build string) bool { return build == "" }
