#!/bin/sh
# Builds the server as the file $1, a whole path. Without inlining and debugging information: the
# build takes longer than the tests.
cd "$(dirname "$0")" || exit
CGO_ENABLED=0 exec go build -gcflags='all=-l -dwarf=false' -ldflags='-s -w' -o "$1" .
