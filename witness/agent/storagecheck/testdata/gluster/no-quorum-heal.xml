<?xml version="1.0" encoding="UTF-8" standalone="yes"?>
<cliOutput>
  <healInfo>
    <bricks>
      <brick hostUuid="5a0413fe-070d-4eb1-9081-9a7345cb8d85">
        <name>10.0.1.31:/srv/files</name>
        <status>Connected</status>
        <totalNumberOfEntries>1</totalNumberOfEntries>
        <numberOfEntriesInHealPending>1</numberOfEntriesInHealPending>
        <numberOfEntriesInSplitBrain>0</numberOfEntriesInSplitBrain>
        <numberOfEntriesPossiblyHealing>0</numberOfEntriesPossiblyHealing>
      </brick>
      <brick hostUuid="-">
        <name>10.0.2.31:/srv/files</name>
        <status>Failed to process entries completely. (Transport endpoint is not connected)totalNumberOfEntries0</status>
      </brick>
      <brick hostUuid="-">
        <name>10.0.3.31:/srv/files</name>
        <status>Failed to process entries completely. (Transport endpoint is not connected)totalNumberOfEntries0</status>
      </brick>
    </bricks>
  </healInfo>
  <opRet>0</opRet>
  <opErrno>0</opErrno>
  <opErrstr/>
</cliOutput>
