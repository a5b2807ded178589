// Package glob selects paths with the patterns of --return, --live and --checkpoint. The syntax is that of
// gitignore, with the braces of a shell:
//
//   - Each slash-separated element is matched as by [path.Match] ("*", "?", "[a-z]", "[!a-z]"). The element
//     "**" matches any number of elements.
//   - A pattern with a slash at its start or in its middle is anchored at the top of the tree. Other patterns
//     match at any depth.
//   - A pattern that ends with a slash matches only directories.
//   - A pattern that matches a directory also matches everything below it.
//   - "{a,b}" matches either alternative. The rules above apply to each alternative separately.
//   - A pattern that starts with "!" excludes paths. In a [List], the last pattern that matches a path
//     decides. Unlike in gitignore, it can therefore exclude a file in a directory that was matched as a whole.
//
// A path is not a pattern. Convert it with [Literal].
package glob
