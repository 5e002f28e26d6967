<!-- The domain of vm.toml. On every node: virsh define vm.xml -->
<domain type="kvm">
  <name>erp</name>
  <uuid>5d1c7a52-90b3-4e0f-8c47-2f6a1be3d904</uuid>
  <memory unit="MiB">4096</memory>
  <vcpu>1</vcpu>
  <os><type arch="x86_64" machine="q35">hvm</type></os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type="network" device="disk">
      <driver name="qemu" type="raw" error_policy="stop" rerror_policy="stop"/>
      <source protocol="nbd" name="erp">
        <host transport="unix" socket="/run/holdfast-erp.sock"/>
      </source>
      <target dev="vda" bus="virtio"/>
    </disk>
    <interface type="bridge">
      <source bridge="br0"/>
      <mac address="52:54:00:4e:52:01"/>
      <model type="virtio"/>
    </interface>
    <serial type="pty"/>
    <channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
    <panic model="isa"/>
  </devices>
</domain>
