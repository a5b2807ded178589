package binary

// SourceHere is for tests: a test binary finds its source by itself.
var SourceHere = sourceHere
