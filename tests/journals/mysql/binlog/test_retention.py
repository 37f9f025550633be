"""A binary log that is kept for less than a day is a risk."""

import re

from bridge.journals.mysql.binlog.setup.checks import retention_risks
from bridge.journals.mysql.db.session import connect


def _risks(journal):
    with connect(journal.url, "testing") as session:
        return list(retention_risks(session))


def test_a_short_expiry_is_reported(journal, logging_mysql):
    try:
        for seconds, expected in [(86_399, 1), (86_400, 0), (0, 0)]:
            logging_mysql.run("SET GLOBAL binlog_expire_logs_seconds = %s", seconds)
            assert len(_risks(journal)) == expected
    finally:
        logging_mysql.run("SET GLOBAL binlog_expire_logs_seconds = DEFAULT")


def test_the_setting_of_rds_is_reported_until_its_hint_is_followed(journal, logging_mysql):
    run = logging_mysql.run
    run("CREATE TABLE mysql.rds_configuration (name varchar(100), value varchar(100))")
    try:
        run(
            "CREATE PROCEDURE mysql.rds_set_configuration(setting text, hours int) "
            "INSERT INTO mysql.rds_configuration VALUES (setting, hours)"
        )
        for hours in (None, 23):
            run("CALL mysql.rds_set_configuration('binlog retention hours', %s)", hours)
            [found] = _risks(journal)
            run("DELETE FROM mysql.rds_configuration")
        run(re.search("`(.*)`", found.remedy)[1])
        assert _risks(journal) == []
    finally:
        run("DROP TABLE mysql.rds_configuration")
        run("DROP PROCEDURE IF EXISTS mysql.rds_set_configuration")
