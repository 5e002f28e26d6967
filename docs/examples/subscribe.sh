#!/usr/bin/env bash
# Act on each incident from now on; the loss of a server costs no event. Needs: holdfast
# Usage: subscribe.sh FOLDER, the cluster's folder `reader`. An operator can give the options of
# `holdfast events` instead: --config and --secrets, or --state.
set -euo pipefail
if [[ $# -gt 0 && $1 != -* ]]; then set -- --reader "$@"; fi
holdfast events --follow --json "$@" | while read -r event; do
    case $event in
        *'"type":"holdfast.incident_opened.v1"'*) echo "trigger $event" ;;
        *'"type":"holdfast.incident_resolved.v1"'*) echo "resolve $event" ;;
    esac
done
