#!/usr/bin/env bash
# Checks the Helm chart, and renders deploy/kubernetes.yaml from it.
# Usage: scripts/chart.sh          helm lint, the tests of the templates, and whether deploy/kubernetes.yaml is up to date
#        scripts/chart.sh render   write deploy/kubernetes.yaml
#        scripts/chart.sh install  only install helm, from conda-forge or else from its source
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/install.sh
export PATH=$PWD/bin/kubernetes/helm/bin:$PATH

# fill_with_helm LIST FOLDER
fill_with_helm() {
	(fill_from_conda_forge "$@") 2>/dev/null && return
	echo 'chart: helm cannot be had from conda-forge; building it'
	GOBIN=$2/bin go install "helm.sh/helm/v4/cmd/helm@v$(cut -d = -f 2 "$1")"
}

manifest() {
	cat <<-'END'
		# Three nodes that are one broker. docs/operate/kubernetes.md says how to apply this file.
		# `scripts/chart.sh render` makes it from the Helm chart.
	END
	helm template polylog deploy/chart --no-hooks --kube-version 1.29.0 --values deploy/kubernetes-values.yaml 2> >(grep -v 'symbolic link' >&2) |
		sed -e '/^# Source: /d' -e '/^$/d' -e '/app.kubernetes.io\/managed-by: /d' -e '/helm.sh\/chart: /d' | sed 1d
}

install_list chart fill_with_helm e2e/kubernetes/helm.txt bin/kubernetes/helm
case ${1-} in
install) ;;
render) rendered=$(manifest) && echo "$rendered" >deploy/kubernetes.yaml ;;
'')
	said=$(helm lint --strict --kube-version 1.34.0 deploy/chart 2>&1) || { echo "$said" >&2 && exit 1; }
	manifest | diff deploy/kubernetes.yaml - || { echo 'chart: deploy/kubernetes.yaml is out of date; run scripts/chart.sh render' >&2 && exit 1; }
	POLYLOG_SOAK=1 go test -count=1 -vet=off -run TestChart ./e2e/kubernetes
	;;
*) sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2 ;;
esac
