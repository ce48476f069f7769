<group id="shop">
  <primitive id="shop-lease" class="ocf" provider="quorate" type="lease">
    <instance_attributes id="shop-lease-parameters">
      <nvpair id="shop-lease-name" name="lease" value="shop"/>
    </instance_attributes>
    <meta_attributes id="shop-lease-meta">
      <nvpair id="shop-lease-threshold" name="migration-threshold" value="1"/>
      <nvpair id="shop-lease-forget" name="failure-timeout" value="30s"/>
    </meta_attributes>
    <operations>
      <op id="shop-lease-start" name="start" interval="0" timeout="180s"/>
      <op id="shop-lease-monitor" name="monitor" interval="1s" timeout="20s"/>
    </operations>
  </primitive>
  <primitive id="shop-service" class="systemd" type="shop"/>
  <meta_attributes id="shop-meta">
    <nvpair id="shop-sticks" name="resource-stickiness" value="1000"/>
    <nvpair id="shop-twice" name="multiple-active" value="stop_unexpected"/>
  </meta_attributes>
</group>
