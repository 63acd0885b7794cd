#!/bin/sh
# Makes the image's files other than the binary, in the build context DIR (default: the current one).
# The image has no shell to do it. A new volume takes the mode of /data, so any --user can write to it.
set -eu
umask 022
mkdir -p "${1:-.}/bin/image/root/data"
chmod 1777 "${1:-.}/bin/image/root/data"
