// Package docs checks the documentation against the repository. It has the readers for pages and
// messages, and its tests check links, navigation and examples.
//
// The checks that need a program's commands or its parser are in the file docs_test.go of that
// program, and call [CheckCommands] and [CheckExamples]. `make docs` runs site.sh, which builds the
// MkDocs site and checks the spelling and the search.
package docs
