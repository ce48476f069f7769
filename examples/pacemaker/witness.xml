<clone id="witness-clone">
  <primitive id="witness" class="stonith" type="fence_witness">
    <instance_attributes id="witness-options">
      <nvpair id="witness-url" name="url" value="https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080"/>
      <nvpair id="witness-cluster" name="cluster" value="hacluster"/>
      <nvpair id="witness-hosts" name="pcmk_host_list" value="db1 db2"/>
      <nvpair id="witness-ca" name="ca_file" value="/etc/quorate/ca.pem"/>
      <nvpair id="witness-cert" name="cert_file" value="/etc/quorate/pacemaker.pem"/>
      <nvpair id="witness-key" name="key_file" value="/etc/quorate/pacemaker.key"/>
    </instance_attributes>
    <meta_attributes id="witness-meta">
      <nvpair id="witness-failure" name="failure-timeout" value="60s"/>
    </meta_attributes>
    <operations>
      <op id="witness-monitor" name="monitor" interval="30s" timeout="20s"/>
    </operations>
  </primitive>
</clone>
