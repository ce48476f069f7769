<constraints>
  <rsc_ticket id="shop-ticket" rsc="shop" ticket="shop" loss-policy="stop"/>
  <rsc_location id="shop-at-holder" rsc="shop">
    <rule id="shop-at-holder-rule" score="-INFINITY">
      <expression id="shop-at-holder-is" attribute="lease-shop" operation="not_defined"/>
    </rule>
  </rsc_location>
</constraints>
