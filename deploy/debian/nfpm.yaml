# The Debian package. scripts/package.sh gives the variables.
name: polylog
arch: ${ARCH}
version: ${DEB_VERSION}
version_schema: none
section: net
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |-
  message broker for AMQP 0-9-1, Kafka and MQTT
  Polylog stores each message once, in one log, and serves it by all three protocols.
depends: [passwd]
contents:
  - {src: "${STAGE}/polylog", dst: /usr/bin/polylog, expand: true, file_info: {mode: 0755}}
  - {src: deploy/debian/polylog.service, dst: /usr/lib/systemd/system/polylog.service, file_info: {mode: 0644}}
  - {src: deploy/debian/polylog-import.service, dst: /usr/lib/systemd/system/polylog-import.service, file_info: {mode: 0644}}
  - {src: deploy/debian/polylog.yaml, dst: /etc/polylog/polylog.yaml, type: config|noreplace, file_info: {mode: 0640}}
  - {src: "${STAGE}/completion/polylog.bash", dst: /usr/share/bash-completion/completions/polylog, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/polylog.zsh", dst: /usr/share/zsh/vendor-completions/_polylog, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completion/polylog.fish", dst: /usr/share/fish/vendor_completions.d/polylog.fish, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/deploy", dst: /usr/share/polylog, type: tree, expand: true}
  - {src: "${MANUAL}", dst: /usr/share/doc/polylog, type: tree, expand: true}
  - {src: ../../polylog, dst: /usr/share/doc/polylog/deploy, type: symlink} # The manual links to it.
  - {src: LICENSE, dst: /usr/share/doc/polylog/copyright, file_info: {mode: 0644}}
scripts:
  postinstall: deploy/debian/postinst
  preremove: deploy/debian/prerm
