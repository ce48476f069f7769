<?xml version="1.0" encoding="UTF-8" standalone="yes"?>
<cliOutput>
  <healInfo>
    <bricks>
      <brick hostUuid="5a0413fe-070d-4eb1-9081-9a7345cb8d85">
        <name>10.0.1.31:/srv/files</name>
        <status>Connected</status>
        <totalNumberOfEntries>0</totalNumberOfEntries>
        <numberOfEntriesInHealPending>0</numberOfEntriesInHealPending>
        <numberOfEntriesInSplitBrain>0</numberOfEntriesInSplitBrain>
        <numberOfEntriesPossiblyHealing>0</numberOfEntriesPossiblyHealing>
      </brick>
      <brick hostUuid="568c0b84-2ded-48fe-a325-a8071279841c">
        <name>10.0.2.31:/srv/files</name>
        <status>Connected</status>
        <totalNumberOfEntries>0</totalNumberOfEntries>
        <numberOfEntriesInHealPending>0</numberOfEntriesInHealPending>
        <numberOfEntriesInSplitBrain>0</numberOfEntriesInSplitBrain>
        <numberOfEntriesPossiblyHealing>0</numberOfEntriesPossiblyHealing>
      </brick>
      <brick hostUuid="098fd6a3-e664-473e-8aba-9a986fdb314b">
        <name>10.0.3.31:/srv/files</name>
        <status>Connected</status>
        <totalNumberOfEntries>0</totalNumberOfEntries>
        <numberOfEntriesInHealPending>0</numberOfEntriesInHealPending>
        <numberOfEntriesInSplitBrain>0</numberOfEntriesInSplitBrain>
        <numberOfEntriesPossiblyHealing>0</numberOfEntriesPossiblyHealing>
      </brick>
    </bricks>
  </healInfo>
  <opRet>0</opRet>
  <opErrno>0</opErrno>
  <opErrstr/>
</cliOutput>
