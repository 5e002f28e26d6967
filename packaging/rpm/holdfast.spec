# The files are ready: rpmbuild is not to compile, strip or compress them.
%global __os_install_post %{nil}
# The same sources give the same package.
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
# The archives are compressed already.
%global _binary_payload w1.gzdio

Name: holdfast
Version: @VERSION@
Release: 1.el9
Summary: High availability for services on a small group of hosts
License: Apache-2.0
Packager: @MAINTAINER@
AutoReqProv: no
Requires: @DEPENDS@, ca-certificates, openssh-clients, glibc >= 2.34
Requires(post): coreutils, gzip, tar, util-linux
Recommends: iproute, iptables-nft, qemu-img
Suggests: @FENCING@, bash-completion

%description
Holdfast restarts a failed service, moves it with its replicated data to
another host, and explains why it did so.

This package installs the command and the runtime that it deploys to the
hosts of a cluster. It starts and restarts no service.

%install
cp -a "@TREE@/." %{buildroot}
# After a refusal in preun, dnf would still remove the dependencies. `rpm --erase` removes none.
mkdir -p %{buildroot}/etc/dnf/protected.d
echo holdfast >%{buildroot}/etc/dnf/protected.d/holdfast.conf

%post
/usr/lib/holdfast/setup configure

%preun
# The argument counts the versions that remain: 0 is a removal, 1 an upgrade.
if [ "$1" = 0 ]; then
    /usr/lib/holdfast/setup remove
fi

%files
%config(noreplace) /etc/dnf/protected.d/holdfast.conf
/usr/bin/holdfast
/usr/lib/holdfast
/usr/share/bash-completion
/usr/share/fish
/usr/share/zsh
%doc /usr/share/doc/holdfast
%doc /usr/share/man/man1/holdfast.1.gz
%license /usr/share/licenses/holdfast

%changelog
* @DAY@ @MAINTAINER@ - @VERSION@-1.el9
- Version @VERSION@. The file changelog.gz lists its changes.
