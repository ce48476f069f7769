SET sql_log_bin = 0;
CREATE USER replica@'%' IDENTIFIED BY 'SECRET';
GRANT REPLICATION SLAVE, SLAVE MONITOR ON *.* TO replica@'%';
GRANT SELECT (db, name, definer, status) ON mysql.event TO replica@'%';
