<?xml version="1.0" encoding="UTF-8" standalone="yes"?>
<cliOutput>
  <healInfo>
    <bricks>
      <brick hostUuid="042d34b3-39f6-421a-9a00-4cc43f61b033">
        <name>10.0.1.31:/srv/two</name>
        <status>Connected</status>
        <totalNumberOfEntries>1</totalNumberOfEntries>
        <numberOfEntriesInHealPending>0</numberOfEntriesInHealPending>
        <numberOfEntriesInSplitBrain>1</numberOfEntriesInSplitBrain>
        <numberOfEntriesPossiblyHealing>0</numberOfEntriesPossiblyHealing>
      </brick>
      <brick hostUuid="e01fe45a-cb66-4b9f-9429-522407122632">
        <name>10.0.2.31:/srv/two</name>
        <status>Connected</status>
        <totalNumberOfEntries>1</totalNumberOfEntries>
        <numberOfEntriesInHealPending>0</numberOfEntriesInHealPending>
        <numberOfEntriesInSplitBrain>1</numberOfEntriesInSplitBrain>
        <numberOfEntriesPossiblyHealing>0</numberOfEntriesPossiblyHealing>
      </brick>
    </bricks>
  </healInfo>
  <opRet>0</opRet>
  <opErrno>0</opErrno>
  <opErrstr/>
</cliOutput>
