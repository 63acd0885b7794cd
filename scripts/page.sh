#!/usr/bin/env bash
# Checks the types of the web page with tsc, and its source and its checks with Biome.
#   scripts/page.sh install   only installs the two, under bin/page-lint
#   scripts/page.sh browser   only installs Chromium and its driver, for e2e/page
#   scripts/page.sh format    also rewrites the files as Biome wants them
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh

page=gateway/web/webui
have_all node npm || apt_install nodejs npm
if [ "${1:-}" = browser ]; then
	have_all chromium || apt_install chromium fonts-dejavu-core
	install_node page e2e/page/package-lock.json bin/clients/page
	exit
fi
install_node page $page/package-lock.json bin/page-lint

case ${1:-} in
install) exit ;;
format) write=--write ;;
esac
root=$PWD
cd $page
"$root/bin/page-lint/node_modules/.bin/biome" check --error-on-warnings ${write:-} . "$root/e2e/page"
"$root/bin/page-lint/node_modules/.bin/tsc"
